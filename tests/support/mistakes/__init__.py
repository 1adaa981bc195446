"""An application, the mistakes that people make with it, and a checker that shares no code with Quorate."""
