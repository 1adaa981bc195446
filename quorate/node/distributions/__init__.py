"""Whether a server of K3s or RKE2 would start on some data, and how it joins again."""
