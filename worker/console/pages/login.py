"""Log in by a link of `quorate console`, and log out."""

from starlette.responses import Response

from quorate.errors import Denied
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page, Right
from worker.service.console.access import INVITATION


async def show_login(request: ConsoleRequest) -> Response:
    if (token := request.query.get("token")) and request.http.method == "GET":
        return follow_link(request, token)
    if request.visitor and request.visitor.can_view:
        return request.redirect(request.next_path)
    return request.render("login.html")


def follow_link(request: ConsoleRequest, token: str) -> Response:
    logins = request.backend.sessions.logins
    if (grant := logins.read_link(token)) is None:
        raise Denied("This link has expired, or it has been used. `quorate console` makes a new one.")
    if grant.login == INVITATION:  # it can be used again, because a chat opens a link for its preview
        return request.log_in(name=grant.name, login=grant.login, path="/passkey")
    if not request.sender.is_local:
        raise Denied("This link works only on the daemon's machine, or through an SSH tunnel to it.")
    logins.remove_link(token)
    return request.log_in(name=grant.name, login=grant.login)


async def log_out(request: ConsoleRequest) -> Response:
    response = request.redirect("/login")
    if session := request.read_session():
        request.backend.sessions.end_session(response, request.sender.origin, session)
    return response


ROUTES = (Page("/login", show_login, right=Right.LOGIN), Action("/logout", log_out, Right.PUBLIC))
