"""Survey a cluster for a restore, and run the steps that restore it or replace a member."""
