"""The followers that store the change log, and the backups that they ask for."""
