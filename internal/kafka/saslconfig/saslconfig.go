// Package saslconfig defines the typed SASL settings. Package config builds them from its keys. They have their own
// package so that the SASL mechanisms do not depend on the key tables.
package saslconfig

import (
	"strings"
	"time"
)

// Settings holds the values of the sasl.* keys for inbound and outbound authentication. Each field is named after its
// key. The struct contains secrets and must not be logged.
type Settings struct {
	EnabledMechanisms                         []string
	InterBrokerMechanism, ControllerMechanism string
	MaxReceiveSize                            int
	MaxReauth                                 time.Duration // connections.max.reauth.ms
	FailedDelay                               time.Duration // connection.failed.authentication.delay.ms
	JAASConfig, JAASFile                      string
	// Classes maps each key that names a Java class to its value, which is empty if the key is not set.
	Classes map[string]string
	// Retry is the backoff between SASL login attempts (sasl.login.retry.backoff.*).
	Retry    Backoff
	Kerberos Kerberos
	OAuth    OAuth
}

// Backoff holds the initial and the maximum delay of an exponential back-off that doubles after each failure.
type Backoff struct{ First, Max time.Duration }

// Kerberos holds the values of the sasl.kerberos.* keys.
type Kerberos struct {
	ServiceName       string
	Rules             []string
	RenewWindowFactor float64
	// ConfFile is the path of krb5.conf. TicketCache is the path of the credential cache that kinit writes. No
	// configuration key sets TicketCache.
	ConfFile, TicketCache string
}

// OAuth holds the values of the sasl.oauthbearer.* and sasl.login.* keys.
type OAuth struct {
	JWKSURL                string
	JWKSRefresh, ClockSkew time.Duration
	JWKSRetry              Backoff
	Audiences              []string
	Issuer, SubjectClaim   string
	// AnyAudience and AnyIssuer are the values of sasl.oauthbearer.allow.unverified.audience and
	// sasl.oauthbearer.allow.unverified.issuer.
	AnyAudience, AnyIssuer bool

	TokenURL, ClientID, ClientSecret, Scope string
	RefreshWindowFactor                     float64
	// ConnectTimeout and ReadTimeout are 0 if they are not configured.
	ConnectTimeout, ReadTimeout time.Duration
	Assertion                   Assertion
}

// Assertion holds the values of the sasl.oauthbearer.assertion.* keys.
type Assertion struct {
	File, TemplateFile, KeyFile, Passphrase, Algorithm string
	Audience, Issuer, Subject                          string
	Lifetime, NotBefore                                time.Duration
	HasID                                              bool
}

// KeyPrefix returns the key prefix for one SASL mechanism on one listener.
func KeyPrefix(listener, mechanism string) string {
	return strings.ToLower("listener.name." + listener + "." + mechanism + ".")
}
