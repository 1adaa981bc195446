"""What people can ask of Quorate, for every front end. Nothing here reads options, prints or exits."""
