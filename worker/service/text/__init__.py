"""The words that the terminal and the console share, with one file for each topic. Neither colours nor markup."""
