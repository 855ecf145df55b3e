package sasl

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/scram"
)

// The names of the mechanisms beside those of SCRAM.
const (
	Plain       = "PLAIN"
	OAuthBearer = "OAUTHBEARER"
	GSSAPI      = "GSSAPI"
)

// Mechanisms names all that there are, for messages.
const Mechanisms = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI"

// Options are the settings of one mechanism, on either side.
type Options struct {
	config.SASL
	Mechanism string
	// Listener is the one of a node whose settings these are; empty for a client's.
	Listener string
	// Replays is shared by the servers of a node, so that a login with GSSAPI that was overheard at one
	// listener does not open another. With nil a server has its own.
	Replays *Replays
}

// key returns the name under which a setting is to be written, for messages.
func (o *Options) key(name string) string {
	if o.Listener == "" {
		return name
	}
	return config.SASLPrefix(o.Listener, o.Mechanism) + name
}

// The login modules of the mechanisms.
const (
	kafkaClasses   = "org.apache.kafka.common.security."
	plainModule    = kafkaClasses + "plain.PlainLoginModule"
	oauthModule    = kafkaClasses + "oauthbearer.OAuthBearerLoginModule"
	kerberosModule = "com.sun.security.auth.module.Krb5LoginModule"
	// SCRAMModule begins the JAAS entries of SCRAM.
	SCRAMModule = kafkaClasses + "scram.ScramLoginModule"
)

// module returns the mechanism's login module; it is empty if there is no such mechanism.
func (o *Options) module() string {
	if _, ok := scram.Parse(o.Mechanism); ok {
		return SCRAMModule
	}
	return map[string]string{Plain: plainModule, OAuthBearer: oauthModule, GSSAPI: kerberosModule}[o.Mechanism]
}

// missing is the error of a JAAS entry that lacks options such as these.
func (o *Options) missing(what, options string) error {
	return fmt.Errorf("%s needs %s: set %s=%s required %s", o.Mechanism, what, o.key("sasl.jaas.config"), o.module(), options+";")
}

// entry checks that the settings need no code of Java, and gives the options of the mechanism's
// JAAS entry; nil if there is none.
func (o *Options) entry() (map[string]string, error) {
	if o.module() == "" {
		return nil, fmt.Errorf("there is no SASL mechanism %q: want %s", o.Mechanism, Mechanisms)
	}
	for _, key := range slices.Sorted(maps.Keys(o.Classes)) {
		if class := o.Classes[key]; class != "" && !strings.HasPrefix(class, kafkaClasses) {
			return nil, fmt.Errorf("%s=%s: classes of Java cannot run here. Remove it if what Apache Kafka does by itself is enough", o.key(key), class)
		}
	}
	entries, err := o.entries()
	if err != nil {
		return nil, err
	}
	var options map[string]string
	for _, e := range slices.Backward(entries) {
		switch {
		case e.module == o.module():
			options = e.options
		case o.Listener != "" && !slices.Contains([]string{plainModule, SCRAMModule, oauthModule, kerberosModule}, e.module):
			return nil, fmt.Errorf("the login module %s is a class of Java that cannot run here: that of %s is %s", e.module, o.Mechanism, o.module())
		case options == nil && e.options["username"] != "": // Java takes them from any module.
			options = map[string]string{"username": e.options["username"], "password": e.options["password"]}
		}
	}
	return options, nil
}

// Username returns the user name in the mechanism's JAAS entry. It is empty if there is none or the entry is invalid.
func (o *Options) Username() string {
	entry, _ := o.entry() // OpenClient reports the error.
	return entry["username"]
}

// entries gives sasl.jaas.config, or else the section of the JAAS file.
func (o *Options) entries() ([]jaasEntry, error) {
	if o.JAASConfig != "" {
		entry, err := parseJAASConfig(o.JAASConfig)
		if err != nil {
			return nil, fmt.Errorf(`%s: %w. It has the form %s required name="value";`, o.key("sasl.jaas.config"), err, o.module())
		}
		return []jaasEntry{entry}, nil
	}
	if o.JAASFile == "" {
		return nil, nil
	}
	text, err := readFile(o.JAASFile)
	if err != nil {
		return nil, fmt.Errorf("the JAAS file: %w", err)
	}
	sections, err := parseJAASFile(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s:%w", o.JAASFile, err)
	}
	if o.Listener == "" {
		return sections["KafkaClient"], nil
	}
	if own, ok := sections[strings.ToLower(o.Listener)+".KafkaServer"]; ok {
		return own, nil
	}
	return sections["KafkaServer"], nil
}

// prefixed returns the options whose names begin so, by the rest of their names.
func prefixed(options map[string]string, prefix string) map[string]string {
	found := map[string]string{}
	for name, value := range options {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			found[rest] = value
		}
	}
	return found
}

// readFile reads a file that the configuration names, which is no part of a data directory.
func readFile(name string) ([]byte, error) { return os.ReadFile(name) }
