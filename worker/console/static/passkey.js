// Passkeys: make one, log in, and sign an approval. `data-passkey` on a form says which.
const KEY_TYPE = "sk-ecdsa-sha2-nistp256@openssh.com";
const ES256 = -7; // the only algorithm for which OpenSSH knows the signature of a passkey
const POINT_BYTES = 65;

const decodeBase64 = text => Uint8Array.from(atob(text), letter => letter.charCodeAt(0));
const encodeBase64 = bytes => btoa(String.fromCharCode(...new Uint8Array(bytes)));
const drawRandomBytes = () => crypto.getRandomValues(new Uint8Array(32));

// The challenge of an approval comes with the page, so the passkey signs the plan that the person has read.
async function signAndSend(form, challenge = form.dataset.challenge) {
  const publicKey = { challenge: decodeBase64(challenge), userVerification: "required" };
  const { response } = await navigator.credentials.get({ publicKey });
  for (const part of ["authenticatorData", "clientDataJSON", "signature"]) {
    form.elements[part].value = encodeBase64(response[part]);
  }
  // If the page has replaced the form meanwhile, the daemon still gets the answer, and accepts or refuses it.
  if (!form.isConnected) document.body.append(Object.assign(form, { hidden: true }));
  form.submit();
}

async function logIn(form) {
  const answer = await fetch("/login/challenge", { method: "POST", body: new URLSearchParams() });
  if (!answer.ok) throw new Error(`The daemon has answered with the status ${answer.status}.`);
  const { ticket, challenge } = await answer.json();
  form.elements.ticket.value = ticket;
  await signAndSend(form, challenge);
}

// An SSH key is a row of strings, each after its length. The point is the end of the key that a browser gives.
function formatSshKey(publicKeyInfo) {
  const [type, curve, host] = [KEY_TYPE, "nistp256", location.hostname].map(text => new TextEncoder().encode(text));
  const strings = [type, curve, new Uint8Array(publicKeyInfo).slice(-POINT_BYTES), host];
  return `${KEY_TYPE} ${encodeBase64(strings.flatMap(bytes => [0, 0, 0, bytes.length, ...bytes]))}`;
}

async function makePasskey(form) {
  const { name, may } = form.dataset;
  const { response } = await navigator.credentials.create({
    publicKey: {
      challenge: drawRandomBytes(),
      rp: { name: "Quorate" },
      user: { id: drawRandomBytes(), name, displayName: name }, // with a fixed id, it would replace a listed passkey
      pubKeyCredParams: [{ type: "public-key", alg: ES256 }],
      authenticatorSelection: { residentKey: "required", userVerification: "required" },
    },
  });
  const key = formatSshKey(response.getPublicKey()), result = document.getElementById("new-passkey");
  result.querySelector("#approver-line code").textContent = `- {name: ${JSON.stringify(name)}, ssh_key: "${key}"}`;
  result.querySelector("#person-line code").textContent = `- {name: ${JSON.stringify(name)}, may: ${may}, key: "${key}"}`;
  [form.hidden, result.hidden] = [true, false];
  result.focus();
}

const ACTIONS = { approve: signAndSend, login: logIn, make: makePasskey };

// The listener is on the document, because a live page replaces its forms.
document.addEventListener("submit", async event => {
  const form = event.target, action = ACTIONS[form.dataset.passkey];
  if (!action) return;
  event.preventDefault();
  if (form.hasAttribute("aria-busy")) return;
  const output = form.querySelector("output");
  form.setAttribute("aria-busy", "true");
  output.textContent = "";
  try {
    await action(form);
  } catch (error) {
    form.removeAttribute("aria-busy");
    const reason = error.name === "NotAllowedError" ? "The passkey was cancelled or is not available." : error.message;
    output.textContent = `${reason} Nothing was sent. You can try again.`;
  }
});

// "Back" may bring the page back as it was when its form was sent.
addEventListener("pageshow", event => {
  if (event.persisted) for (const form of document.forms) form.removeAttribute("aria-busy");
});
document.documentElement.classList.toggle("has-passkeys", "PublicKeyCredential" in window);
