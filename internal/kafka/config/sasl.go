package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/saslconfig"
)

// DelegationTokens holds the values of the delegation.token.* keys.
type DelegationTokens struct {
	// SecretKey is empty if delegation tokens are disabled.
	SecretKey                   string
	MaxLifetimeMs, ExpiryTimeMs int64
	ExpiryCheckInterval         time.Duration
}

// SASLOf returns the SASL settings of one mechanism on a listener, or of the listener itself if mechanism is empty. It
// returns an error if a value is invalid.
//
// The order of precedence is listener.name.<listener>.<mechanism>.<key>, then listener.name.<listener>.<key>, then
// <key>. As in Apache Kafka, sasl.jaas.config applies only in the first form.
func (b *Broker) SASLOf(listener, mechanism string) (saslconfig.Settings, error) {
	v := b.values.clone()
	for _, prefix := range []string{
		"listener.name." + strings.ToLower(listener) + ".", saslconfig.KeyPrefix(listener, mechanism),
	} {
		v["sasl.jaas.config"] = nil
		if err := v.setPrefixed(b.raw, prefix); err != nil {
			return saslconfig.Settings{}, err
		}
	}
	return saslSettings(v), nil
}

// ClientSASL returns the SASL settings of a client with the given properties. javaOptions is the value of $KAFKA_OPTS.
// The error identifies an invalid value.
func ClientSASL(properties map[string]string, javaOptions string) (saslconfig.Settings, error) {
	v, all := defaultValues(), javaProperties(javaOptions)
	maps.Copy(all, properties)
	err := v.setPrefixed(all, "")
	return saslSettings(v), err
}

// setPrefixed parses the entries of raw that start with prefix and stores them in v without the prefix.
func (v values) setPrefixed(raw map[string]string, prefix string) error {
	for _, full := range sorts.SortedKeys(raw) {
		name, prefixed := strings.CutPrefix(full, prefix)
		if k, known := staticKey(name); prefixed && known {
			value, err := k.Parse(raw[full])
			if err != nil {
				return fmt.Errorf("the value of %s is not valid. %s", full, valueHint(k))
			}
			v[name] = value
		}
	}
	return nil
}

// javaProperties translates the supported JVM system properties in options to the equivalent Moldau keys.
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

func saslSettings(v values) saslconfig.Settings {
	s := saslconfig.Settings{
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
		Kerberos: saslconfig.Kerberos{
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

func oauthSettings(v values) saslconfig.OAuth {
	const oauth, assertion = "sasl.oauthbearer.", "sasl.oauthbearer.assertion."
	return saslconfig.OAuth{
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
		Assertion: saslconfig.Assertion{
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

func (v values) backoff(prefix string) saslconfig.Backoff {
	return saslconfig.Backoff{
		First: v.duration(prefix+".ms", time.Millisecond),
		Max:   v.duration(prefix+".max.ms", time.Millisecond),
	}
}

func tokenSettings(v values) DelegationTokens {
	return DelegationTokens{
		SecretKey:           v.text("delegation.token.secret.key"),
		MaxLifetimeMs:       v.int64("delegation.token.max.lifetime.ms"),
		ExpiryTimeMs:        v.int64("delegation.token.expiry.time.ms"),
		ExpiryCheckInterval: v.duration("delegation.token.expiry.check.interval.ms", time.Millisecond),
	}
}
