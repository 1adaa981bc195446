"""What every other folder uses: errors, advice, the audit format, the converge loop, and the reading of text."""
