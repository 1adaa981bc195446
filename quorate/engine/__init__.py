"""The parts that every operation has: request, options, plan, digest, approval, step inputs, records, adoption."""
