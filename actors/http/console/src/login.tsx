// The login. A password is exchanged for a token, and is not kept.

import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { ONCE, useDocument } from "./api/polling";
import { ApiError, LOGIN_REFUSED, request, token } from "./api/requests";
import { type Fields, Form } from "./parts/forms";
import { Loaded } from "./parts/states";
import { forgetQueries } from "./sql/history";
import { toBytes } from "./text/bytes";

export function logOut(user: string): void {
  forgetQueries(user);
  token.remove();
  location.reload();
}

async function logIn(field: Fields): Promise<void> {
  const given = field("token").trim();
  if (/[^!-~]/.test(given))
    throw new ApiError("invalid-input", "that is not a token; copy the output of `pyralog token`");
  if (given) {
    await request("login", { authorization: `Bearer ${given}` });
    token.set(given);
  } else {
    const credentials = btoa(String.fromCharCode(...toBytes(`${field("user")}:${field("password")}`)));
    token.set(
      (await request<{ token: string }>("tokens", { body: {}, authorization: `Basic ${credentials}` })).token,
    );
  }
  // Nothing that an earlier user has loaded stays in memory.
  location.reload();
}

function LoginForm(): VNode {
  const [usesToken, setUsesToken] = useState(false);
  return (
    <main class="login card">
      <h1 class="brand">
        <img src="console/icon.svg" alt="" />
        Pyralog
      </h1>
      {token.get() && <p>Your login has ended. Log in again.</p>}
      <Form key={usesToken} action="Log in" run={logIn}>
        {usesToken ? (
          <>
            <label>
              Token
              <input name="token" type="password" required autocomplete="off" />
            </label>
            <small>
              After <code>pyralog login</code>, the command <code>pyralog token</code> prints one.
            </small>
          </>
        ) : (
          <>
            <label>
              User
              <input name="user" required autocomplete="username" />
            </label>
            <label>
              Password
              <input name="password" type="password" required autocomplete="current-password" />
            </label>
          </>
        )}
      </Form>
      <button type="button" onClick={() => setUsesToken(!usesToken)}>
        {usesToken ? "Use a password" : "Use a token, as admin must"}
      </button>
    </main>
  );
}

export function WithLogin({ children }: { children: (user: string) => VNode }): VNode {
  const [isRefused, setRefused] = useState(false);
  useLayoutEffect(() => addEventListener(LOGIN_REFUSED, () => setRefused(true)), []);
  const login = useDocument<{ principal: string }>("login", ONCE);
  return isRefused ? (
    <LoginForm />
  ) : (
    <Loaded from={login}>{({ principal }) => children(principal.replace(/^User:/, ""))}</Loaded>
  );
}
