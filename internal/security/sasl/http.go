package sasl

import (
	"context"
	"encoding/base64"
	"strings"
)

// Authorization returns a client's credentials as the value of an HTTP Authorization header. The value is empty for
// Kerberos and delegation tokens, which have no such form. The call may block while an OAuth token is fetched.
func Authorization(ctx context.Context, o Options) (string, error) {
	entry, err := o.entry()
	switch {
	case err != nil || o.Mechanism == GSSAPI || strings.EqualFold(entry["tokenauth"], "true"):
		return "", err
	case o.Mechanism != OAuthBearer:
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(entry["username"]+":"+entry["password"])), nil
	}
	client, err := OpenClient(o)
	if err != nil {
		return "", err
	}
	_, message, err := client.Authenticate(ctx, "")
	// The auth value of an OAUTHBEARER message (RFC 7628) has the same format as the HTTP Authorization header.
	_, header, _ := strings.Cut(string(message), "\x01auth=")
	header, _, _ = strings.Cut(header, "\x01")
	return header, err
}
