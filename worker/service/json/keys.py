"""The JSON of `quorate keys`. The service fills in the fields of `keys test`."""

from typing import TYPE_CHECKING, Any

from quorate.advice import AdviceFormat
from worker.service.json.fields.setup import KEYS_LS, KEYS_NEW, KEYS_TEST

if TYPE_CHECKING:
    from worker.service.keys import KeyList, NewKey

LS_FIELDS = KEYS_LS.names
TEST_FIELDS = KEYS_TEST.names
ROTATE_FIELDS = KEYS_NEW.names


def key_list_json(keys: KeyList) -> dict[str, Any]:
    return {
        "cluster": keys.cluster,
        "recipients": [
            {
                "recipient": each.public_key,
                "opened_by": list(each.identities),
                "newest_backup": each.has_newest_backup,
                "error": each.error or None,
            }
            for each in keys.recipients
        ],
        "identities": list(keys.identities),
        "newest": keys.newest_backup or None,
        "still_for": keys.former_recipients,
        "error": None,
    }


def new_key_json(key: NewKey, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "cluster": key.cluster,
        "recipient": key.recipient,
        "file": str(key.file),
        "needed_for": list(key.encrypted_backups),
        "next": format_advice(key.advice),
        "error": None,
    }
