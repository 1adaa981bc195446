"""Log in by a link of `quorate console` or with a passkey, make a passkey, and log out."""

from dataclasses import asdict

from starlette.responses import JSONResponse, Response

from quorate.common.errors import Denied
from quorate.engine.passkeys import PasskeyAssertion
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page, Right
from worker.service.console.authentication import INVITATION, PASSKEY

# Log in by a link of `quorate console`, and log out.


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


# Make a passkey, and log in with one.


def get_passkey_origin(request: ConsoleRequest) -> str:
    console = request.settings.inventory.console
    return console.url if console and console.url else ""


def read_assertion(request: ConsoleRequest) -> PasskeyAssertion:
    form = request.form
    return PasskeyAssertion(
        authenticator_data=form.get("authenticatorData", ""),
        client_data=form.get("clientDataJSON", ""),
        signature=form.get("signature", ""),
    )


async def show_passkey(request: ConsoleRequest) -> Response:
    right = request.backend.people.get_listed_right(request.person.name)
    return request.render("passkey.html", origin=get_passkey_origin(request), right=right)


async def issue_challenge(request: ConsoleRequest) -> Response:
    return JSONResponse(asdict(request.backend.passkey_logins.issue_challenge()))


async def log_in_with_passkey(request: ConsoleRequest) -> Response:
    signer = request.backend.passkey_logins.identify_signer(
        request.form.get("ticket", ""),
        read_assertion(request),
        passkeys=request.backend.people.passkeys,
        origin=get_passkey_origin(request),
        verifier=request.wiring.signatures,
    )
    return request.log_in(name=signer.name, login=PASSKEY, key=signer.key)


ROUTES = (
    Page("/login", show_login, right=Right.LOGIN),
    Action("/logout", log_out, Right.PUBLIC),
    Page("/passkey", show_passkey, right=Right.INVITED),
    Action("/login/challenge", issue_challenge, Right.PUBLIC),
    Action("/login/passkey", log_in_with_passkey, Right.LOGIN),
)
