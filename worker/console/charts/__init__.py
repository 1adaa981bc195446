"""The geometry of the pictures. Horizontal places are percentages, so that text keeps its size on a phone."""
