"""The data of a member on its disk: the claim, free space, staging, and the swap by renames."""
