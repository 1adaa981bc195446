"""Text for people: screens, tables, plans and results."""
