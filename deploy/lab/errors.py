"""What the lab refuses or cannot do, in one sentence that names what to do."""


class LabError(Exception):
    """The lab could not do it; the message says why and what helps."""
