package sasl

import (
	"context"
	"encoding/base64"
	"strings"
)

// Authorization returns the credentials of a client as that header of HTTP; empty for Kerberos, which
// has no such form. It may wait for a token.
func Authorization(ctx context.Context, o Options) (string, error) {
	entry, err := o.entry()
	switch {
	case err != nil || o.Mechanism == GSSAPI:
		return "", err
	case o.Mechanism != OAuthBearer:
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(entry["username"]+":"+entry["password"])), nil
	}
	client, err := OpenClient(o)
	if err != nil {
		return "", err
	}
	_, message, err := client.Authenticate(ctx, "")
	_, header, _ := strings.Cut(string(message), "\x01auth=") // RFC 7628 has taken it from HTTP.
	header, _, _ = strings.Cut(header, "\x01")
	return header, err
}
