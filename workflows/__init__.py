"""The order of the steps, with waiting, approval, undo and hold. It calls activities only by their names."""
