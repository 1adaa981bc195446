"""The parts of every operation: request, options, plan, digest, gates, approval, results, records and adoption."""
