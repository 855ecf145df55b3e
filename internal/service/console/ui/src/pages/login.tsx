import { call, session } from "../api";
import { Field, Form, type Values } from "../form";
import { navigate } from "../route";
import { Page } from "../ui";

// The identity provider redirects to the start page after a login. Return to the page that the user requested.
const returnTo = sessionStorage.getItem("moldau.returnTo");
if (returnTo && session.principal) {
  sessionStorage.removeItem("moldau.returnTo");
  navigate(returnTo);
}

export function Login() {
  const logIn = async (values: Values) => {
    await call("session", "POST", values);
    location.reload();
    return "Logged in.";
  };
  return (
    <div class="login">
      <Page title={session.labels.own.name ? `Log in to ${session.labels.own.name}` : "Log in"}>
        <p class="muted">
          Log in as a user of the cluster. That user's ACLs and quotas apply in the console, as they do for any client.
        </p>
        {session.password && (
          <Form title="Password login" submit="Log in" perform={logIn}>
            <Field label="User" name="user" complete="username" wide required />
            <Field label="Password" name="password" type="password" complete="current-password" wide required />
          </Form>
        )}
        {session.oidc && (
          <a
            class="button"
            href="session/oidc"
            onClick={() => sessionStorage.setItem("moldau.returnTo", location.hash)}
          >
            Log in with your identity provider
          </a>
        )}
        {!session.password && !session.oidc && (
          <p class="note warn">
            No login method for browsers is configured. Enable SCRAM or PLAIN, or set moldau.http.oidc.issuer.
          </p>
        )}
      </Page>
    </div>
  );
}
