package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// SASL is what the keys sasl.* say of logins, those at this node and its own elsewhere. It holds
// secrets: do not log it. A field is named for its key.
type SASL struct {
	EnabledMechanisms                         []string
	InterBrokerMechanism, ControllerMechanism string
	MaxReceiveSize                            int
	MaxReauth                                 time.Duration // connections.max.reauth.ms
	FailedDelay                               time.Duration // connection.failed.authentication.delay.ms
	JAASConfig, JAASFile                      string
	// Classes are the values of the keys that name classes of Java, by key; empty if not set.
	Classes map[string]string
	// Retry is sasl.login.retry.backoff.*.
	Retry    Backoff
	Kerberos Kerberos
	OAuth    OAuth
}

// Backoff is a pause after a failure, which doubles with each further one.
type Backoff struct{ First, Max time.Duration }

// Kerberos is what the keys sasl.kerberos.* say.
type Kerberos struct {
	ServiceName       string
	Rules             []string
	RenewWindowFactor float64
	// ConfFile is krb5.conf. TicketCache is where kinit leaves tickets; no key sets it.
	ConfFile, TicketCache string
}

// OAuth is what the keys sasl.oauthbearer.* and sasl.login.* say.
type OAuth struct {
	JWKSURL                string
	JWKSRefresh, ClockSkew time.Duration
	JWKSRetry              Backoff
	Audiences              []string
	Issuer, SubjectClaim   string
	AnyAudience, AnyIssuer bool // allow.unverified.*

	TokenURL, ClientID, ClientSecret, Scope string
	RefreshWindowFactor                     float64
	ConnectTimeout, ReadTimeout             time.Duration // 0 if not set.
	Assertion                               Assertion
}

// Assertion is what the keys sasl.oauthbearer.assertion.* say.
type Assertion struct {
	File, TemplateFile, KeyFile, Passphrase, Algorithm string
	Audience, Issuer, Subject                          string
	Lifetime, NotBefore                                time.Duration
	HasID                                              bool
}

// DelegationTokens is what the keys delegation.token.* say.
type DelegationTokens struct {
	// SecretKey is empty if there are no tokens.
	SecretKey                   string
	MaxLifetimeMs, ExpiryTimeMs int64
	ExpiryCheckInterval         time.Duration
}

// SASLPrefix is what the keys of one mechanism of one listener begin with.
func SASLPrefix(listener, mechanism string) string {
	return strings.ToLower("listener.name." + listener + "." + mechanism + ".")
}

// SASLOf returns the settings of one mechanism of a listener, or with an empty mechanism of the
// listener: a key with both prefixes goes before one with the listener's, and that before the plain
// one. As in Apache Kafka sasl.jaas.config counts only with both. The error names a value that
// cannot be used.
func (b *Broker) SASLOf(listener, mechanism string) (SASL, error) {
	v := b.values.clone()
	for _, prefix := range []string{"listener.name." + strings.ToLower(listener) + ".", SASLPrefix(listener, mechanism)} {
		v["sasl.jaas.config"] = nil
		if err := v.setPrefixed(b.raw, prefix); err != nil {
			return SASL{}, err
		}
	}
	return saslSettings(v), nil
}

// ClientSASL returns the settings of a client with these properties; javaOptions is $KAFKA_OPTS. The
// error names a value that cannot be used.
func ClientSASL(properties map[string]string, javaOptions string) (SASL, error) {
	v, all := defaultValues(), javaProperties(javaOptions)
	maps.Copy(all, properties)
	err := v.setPrefixed(all, "")
	return saslSettings(v), err
}

// setPrefixed sets the keys that raw has behind the prefix.
func (v values) setPrefixed(raw map[string]string, prefix string) error {
	for _, full := range slices.Sorted(maps.Keys(raw)) {
		name, prefixed := strings.CutPrefix(full, prefix)
		if k, known := staticKey(name); prefixed && known {
			value, err := k.Parse(raw[full])
			if err != nil {
				return fmt.Errorf("the value of %s is not valid. %s", full, advice(k))
			}
			v[name] = value
		}
	}
	return nil
}

// javaProperties returns the keys that stand here for what options of a Java machine set.
func javaProperties(options string) map[string]string {
	set := map[string]string{}
	for option := range strings.FieldsSeq(options) {
		name, value, _ := strings.Cut(strings.Trim(option, `"'`), "=")
		value = strings.TrimPrefix(strings.TrimLeft(value, `="'`), "file:")
		switch name {
		case "-Djava.security.auth.login.config":
			set["moldau.sasl.jaas.file"] = value
		case "-Djava.security.krb5.conf":
			set["moldau.sasl.kerberos.conf"] = value
		}
	}
	return set
}

func saslSettings(v values) SASL {
	s := SASL{
		EnabledMechanisms:    v.list("sasl.enabled.mechanisms"),
		InterBrokerMechanism: v.text("sasl.mechanism.inter.broker.protocol"),
		ControllerMechanism:  v.text("sasl.mechanism.controller.protocol"),
		MaxReceiveSize:       v.int("sasl.server.max.receive.size"),
		MaxReauth:            v.duration("connections.max.reauth.ms", time.Millisecond),
		FailedDelay:          v.duration("connection.failed.authentication.delay.ms", time.Millisecond),
		JAASConfig:           v.text("sasl.jaas.config"),
		JAASFile:             v.text("moldau.sasl.jaas.file"),
		Classes:              map[string]string{},
		Retry:                v.backoff("sasl.login.retry.backoff"),
		Kerberos: Kerberos{
			ServiceName:       v.text("sasl.kerberos.service.name"),
			Rules:             v.list("sasl.kerberos.principal.to.local.rules"),
			RenewWindowFactor: get[float64](v, "sasl.kerberos.ticket.renew.window.factor"),
			ConfFile:          v.text("moldau.sasl.kerberos.conf"),
		},
		OAuth: oauthSettings(v),
	}
	for _, k := range slices.Concat(saslKeys, oauthKeys) {
		if k.Type == Class {
			s.Classes[k.Name] = v.text(k.Name)
		}
	}
	return s
}

func oauthSettings(v values) OAuth {
	const oauth, assertion = "sasl.oauthbearer.", "sasl.oauthbearer.assertion."
	return OAuth{
		JWKSURL:             v.text(oauth + "jwks.endpoint.url"),
		JWKSRefresh:         v.duration(oauth+"jwks.endpoint.refresh.ms", time.Millisecond),
		JWKSRetry:           v.backoff(oauth + "jwks.endpoint.retry.backoff"),
		ClockSkew:           v.duration(oauth+"clock.skew.seconds", time.Second),
		Audiences:           v.list(oauth + "expected.audience"),
		Issuer:              v.text(oauth + "expected.issuer"),
		SubjectClaim:        v.text(oauth + "sub.claim.name"),
		AnyAudience:         v.bool(oauth + "allow.unverified.audience"),
		AnyIssuer:           v.bool(oauth + "allow.unverified.issuer"),
		TokenURL:            v.text(oauth + "token.endpoint.url"),
		ClientID:            v.text(oauth + "client.credentials.client.id"),
		ClientSecret:        v.text(oauth + "client.credentials.client.secret"),
		Scope:               v.text(oauth + "scope"),
		RefreshWindowFactor: get[float64](v, "sasl.login.refresh.window.factor"),
		ConnectTimeout:      v.duration("sasl.login.connect.timeout.ms", time.Millisecond),
		ReadTimeout:         v.duration("sasl.login.read.timeout.ms", time.Millisecond),
		Assertion: Assertion{
			File:         v.text(assertion + "file"),
			TemplateFile: v.text(assertion + "template.file"),
			KeyFile:      v.text(assertion + "private.key.file"),
			Passphrase:   v.text(assertion + "private.key.passphrase"),
			Algorithm:    strings.ToUpper(v.text(assertion + "algorithm")),
			Audience:     v.text(assertion + "claim.aud"),
			Issuer:       v.text(assertion + "claim.iss"),
			Subject:      v.text(assertion + "claim.sub"),
			Lifetime:     v.duration(assertion+"claim.exp.seconds", time.Second),
			NotBefore:    v.duration(assertion+"claim.nbf.seconds", time.Second),
			HasID:        v.bool(assertion + "claim.jti.include"),
		},
	}
}

func (v values) backoff(prefix string) Backoff {
	return Backoff{v.duration(prefix+".ms", time.Millisecond), v.duration(prefix+".max.ms", time.Millisecond)}
}

func tokenSettings(v values) DelegationTokens {
	return DelegationTokens{
		SecretKey:           v.text("delegation.token.secret.key"),
		MaxLifetimeMs:       v.int64("delegation.token.max.lifetime.ms"),
		ExpiryTimeMs:        v.int64("delegation.token.expiry.time.ms"),
		ExpiryCheckInterval: v.duration("delegation.token.expiry.check.interval.ms", time.Millisecond),
	}
}
