"""The queues of an inventory without an `id`."""

from quorate.engine.temporal_names import ServerNames

NAMES = ServerNames()
STEPS_QUEUE, STREAMS_QUEUE, SCHEDULED_QUEUE = NAMES.steps_queue, NAMES.streams_queue, NAMES.scheduled_queue
PLACES_QUEUE = NAMES.places_queue
