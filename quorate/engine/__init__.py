"""The parts of every operation: request, options, plan, digest, gates, approval, results and records."""
