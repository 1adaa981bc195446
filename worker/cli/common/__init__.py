"""What several commands share: options, the global context, questions, and following an operation."""
