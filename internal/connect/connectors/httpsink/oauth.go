package httpsink

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/httpclient"
	"moldau.dev/moldau/internal/schema/jsontree"
)

// oauthClient obtains access tokens with client credentials (RFC 6749, section 4.4). Package oauth2 cannot be used,
// because the connectors allow other names for the fields of the request and the response.
type oauthClient struct {
	url    string
	header http.Header
	form   url.Values
	// tokenField is the member of the response that holds the token.
	tokenField string

	// current is the value of the header Authorization, or empty. renewAt is zero if the token has no known expiry.
	current string
	renewAt time.Time
}

// newOAuthClient returns a client whose credentials are in the form fields idField and secretField, or in a header if
// these names are empty.
func newOAuthClient(config *connect.Config, urlSetting, idField, secretField string) (*oauthClient, error) {
	c := &oauthClient{url: config.String(urlSetting), form: url.Values{}, header: http.Header{
		"Content-Type": {"application/x-www-form-urlencoded"}, "Accept": {"application/json"},
	}}
	if _, err := httpclient.ParseURL(c.url); err != nil {
		return nil, &connect.SettingError{Name: urlSetting, Err: err}
	}
	id, secret := config.String("oauth2.client.id"), config.String("oauth2.client.secret")
	switch {
	case id == "" || secret == "":
		return nil, connect.Invalidf("oauth2.client.id", "OAuth2 needs both this setting and oauth2.client.secret")
	case idField == "":
		c.header.Set("Authorization", httpclient.BasicAuth(id, secret))
	default:
		c.form.Set(idField, id)
		c.form.Set(secretField, secret)
	}
	if scope := config.String("oauth2.client.scope"); scope != "" {
		c.form.Set("scope", scope)
	}
	return c, nil
}

func (c *oauthClient) discardToken() { c.current = "" }

// authorization returns the value of the header Authorization.
func (c *oauthClient) authorization(ctx context.Context, client *httpclient.Client) (string, error) {
	if c.current != "" && (c.renewAt.IsZero() || time.Now().Before(c.renewAt)) {
		return c.current, nil
	}
	response, err := client.Do(ctx, http.MethodPost, c.url, c.header, []byte(c.form.Encode()))
	if err != nil {
		return "", fmt.Errorf("get an OAuth2 token: %w", err)
	}
	fields, _ := jsontree.Parse(response.Body) // Without valid JSON, all fields are missing.
	// The error must not quote the body, which may hold a token under another name.
	response.Body = fields.Get("error").Bytes()
	if err := response.Err(); err != nil {
		return "", fmt.Errorf("get an OAuth2 token: %w", err)
	}
	token, kind := fields.Get(c.tokenField).Text(), cmp.Or(fields.Get("token_type").Text(), "Bearer")
	if token == "" {
		return "", fmt.Errorf("get an OAuth2 token: the response of %s has no field %s", response.Server, c.tokenField)
	}
	if strings.EqualFold(kind, "Bearer") {
		kind = "Bearer" // Some servers issue the type in lower case, and accept only this spelling.
	}
	c.current, c.renewAt = kind+" "+token, time.Time{}
	lifetime := strings.Trim(string(fields.Get("expires_in").Source()), `"`)
	if seconds, err := strconv.ParseInt(lifetime, 10, 32); err == nil && seconds > 0 {
		c.renewAt = time.Now().Add(time.Duration(seconds) * time.Second / 10 * 9)
	}
	return c.current, nil
}
