"""A model of a cluster with faults, and a person who follows the advice on it."""
