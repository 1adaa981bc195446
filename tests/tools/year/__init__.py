"""`make year`: operations and faults in a row on one lab, with a check of the whole cluster after each."""
