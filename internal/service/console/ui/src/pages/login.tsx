import { call, session } from "../api";
import { Field, Form, type Values } from "../form";
import { go } from "../route";
import { Page } from "../ui";

// The identity provider sends people back to the first page; they had asked for this one.
const wanted = sessionStorage.getItem("moldau.wanted");
if (wanted && session.principal) sessionStorage.removeItem("moldau.wanted"), go(wanted);

export function Login() {
  const logIn = async (values: Values) => {
    await call("session", "POST", values);
    location.reload();
    return "Welcome.";
  };
  return (
    <div class="login">
      <Page title="Log in">
        <p class="muted">You act as that user of the cluster: its ACLs and quotas hold here as for any client.</p>
        {session.password && (
          <Form title="With a password" submit="Log in" perform={logIn}>
            <Field label="User" name="user" complete="username" wide required />
            <Field label="Password" name="password" type="password" complete="current-password" wide required />
          </Form>
        )}
        {session.oidc && <a class="button" href="session/oidc" onClick={() => sessionStorage.setItem("moldau.wanted", location.hash)}>Log in with your identity provider</a>}
        {!session.password && !session.oidc && <p class="note warn">This cluster has no way for a browser to log in: enable SCRAM or PLAIN, or set moldau.http.oidc.issuer.</p>}
      </Page>
    </div>
  );
}
