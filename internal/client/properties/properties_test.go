package properties

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
)

func TestEveryFileIsReadThroughAccess(t *testing.T) {
	const (
		oauth    = "security.protocol=SASL_PLAINTEXT|sasl.mechanism=OAUTHBEARER|sasl.oauthbearer.token.endpoint.url="
		endpoint = oauth + "https://localhost|"
	)
	for _, list := range []string{
		"security.protocol=SSL|ssl.truststore.location=/secret",
		"security.protocol=SSL|ssl.keystore.location=/secret",
		"security.protocol=SSL|moldau.ssl.key.file=/secret",
		oauth + "file:/secret",
		endpoint + "sasl.oauthbearer.assertion.file=/secret",
		endpoint + "sasl.oauthbearer.assertion.claim.iss=me|sasl.oauthbearer.assertion.private.key.file=/secret",
		endpoint + "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required " +
			`ssl.keystore.location="/secret";`,
	} {
		_, err := Options(parse(list), Access{Files: connect.Files{}})
		if !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: got %v, want a permission error", list, err)
		}
	}
}

func TestLimitedAccessExcludesTheTicketCache(t *testing.T) {
	values := parse("security.protocol=SASL_PLAINTEXT|sasl.kerberos.service.name=kafka")
	_, err := Options(values, Access{Files: connect.Files{}})
	if err == nil || !strings.Contains(err.Error(), "needs a keytab") {
		t.Errorf("got %v, want an error that asks for a keytab", err)
	}
}

func TestSeedsAreReadAsInJava(t *testing.T) {
	if got := Seeds(" SSL://a:1/,, b:2"); !slices.Equal(got, []string{"a:1", "b:2"}) {
		t.Errorf("got %q", got)
	}
}

func parse(list string) map[string]string {
	values := map[string]string{"bootstrap.servers": "localhost:1"}
	for pair := range strings.SplitSeq(list, "|") {
		key, value, _ := strings.Cut(pair, "=")
		values[key] = value
	}
	return values
}
