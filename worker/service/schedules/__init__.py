"""The schedules that the inventory wants, those that the server has, and what a person does with them."""
