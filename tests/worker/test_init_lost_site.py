"""The addresses of new machines, and the test whether the old ones answer."""

import socket

import pytest

from activities.site.site_survey import accepts_connection
from quorate.site.new_entry import move_urls


@pytest.mark.parametrize(
    ("address", "url"), [("10.9.0.1", "https://10.9.0.1:2379"), ("fd::1", "https://[fd::1]:2379")]
)
def test_new_member_keeps_ports_and_loopback_urls_of_the_old_one(address: str, url: str) -> None:
    old_urls = ("https://10.0.0.1:2379", "https://a.example.org:2379", "http://127.0.0.1:2381")
    assert move_urls(old_urls, address) == (url, "http://127.0.0.1:2381")


def test_closed_port_of_an_old_machine_is_no_answer() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        target = f"127.0.0.1:{server.getsockname()[1]}"
        assert not accepts_connection(target)
        server.listen()
        assert accepts_connection(target)
