"""The answers that are converted from the values of the services. `answer.py` has their base."""
