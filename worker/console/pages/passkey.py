"""Make a passkey, and log in with one."""

from dataclasses import asdict

from starlette.responses import JSONResponse, Response

from quorate.passkeys import PasskeyAssertion
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page, Right
from worker.service.console.access import PASSKEY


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
    Page("/passkey", show_passkey, right=Right.INVITED),
    Action("/login/challenge", issue_challenge, Right.PUBLIC),
    Action("/login/passkey", log_in_with_passkey, Right.LOGIN),
)
