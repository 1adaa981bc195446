"""The process and its front ends. It reads the settings of the environment, and it alone prints or exits."""
