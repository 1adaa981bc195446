"""The process and its front ends. Only this package reads the environment, and only its commands print or exit."""
