package sasl

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/saslconfig"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/internal/security/ssl"
)

// These are the names of the SASL mechanisms. Package scram defines the SCRAM mechanisms.
const (
	Plain       = "PLAIN"
	OAuthBearer = "OAUTHBEARER"
	GSSAPI      = "GSSAPI"
)

// Mechanisms lists all supported mechanisms, for use in messages.
const Mechanisms = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI"

// Options holds the settings of one SASL mechanism, for a client or a server.
type Options struct {
	saslconfig.Settings
	Mechanism string
	// Listener is the name of the listener that the settings apply to. It is empty for a client.
	Listener string
	// ReplayCache is shared by all servers of a node, so that a GSSAPI login captured at one listener cannot be
	// replayed at another. If it is nil, the server uses a private cache.
	ReplayCache *ReplayCache
	// Files, if not nil, reads the key stores, keytabs and token files that the settings name. Set it if the settings
	// come from a user who may not read every file. A client then does not use Kerberos ticket caches either.
	Files Files
}

// Files provides access to some of the machine's files. connect.Files implements it.
type Files interface {
	ssl.FileSystem
	ReadFile(path string) ([]byte, error)
}

// key returns the full name of a setting, including any listener prefix, for use in messages.
func (o *Options) key(name string) string {
	if o.Listener == "" {
		return name
	}
	return saslconfig.KeyPrefix(o.Listener, o.Mechanism) + name
}

// These are the class names of the JAAS login modules.
const (
	kafkaClasses   = "org.apache.kafka.common.security."
	plainModule    = kafkaClasses + "plain.PlainLoginModule"
	oauthModule    = kafkaClasses + "oauthbearer.OAuthBearerLoginModule"
	kerberosModule = "com.sun.security.auth.module.Krb5LoginModule"
	// SCRAMModule is the class name of the JAAS login module for SCRAM.
	SCRAMModule = kafkaClasses + "scram.ScramLoginModule"
)

// module returns the class name of the mechanism's login module, or "" if the mechanism is unknown.
func (o *Options) module() string {
	if _, ok := scram.Parse(o.Mechanism); ok {
		return SCRAMModule
	}
	return map[string]string{Plain: plainModule, OAuthBearer: oauthModule, GSSAPI: kerberosModule}[o.Mechanism]
}

// missingOptionsError returns the error for an incomplete JAAS entry. The message shows an example entry with the given
// options.
func (o *Options) missingOptionsError(requirement, options string) error {
	return fmt.Errorf("%s needs %s: set %s=%s required %s",
		o.Mechanism, requirement, o.key("sasl.jaas.config"), o.module(), options+";")
}

// entry returns the options of the mechanism's JAAS entry, or nil if there is no entry. It returns an error if the
// settings require a custom Java class.
func (o *Options) entry() (map[string]string, error) {
	if o.module() == "" {
		return nil, fmt.Errorf("there is no SASL mechanism %q: want %s", o.Mechanism, Mechanisms)
	}
	for _, key := range sorts.SortedKeys(o.Classes) {
		if class := o.Classes[key]; class != "" && !strings.HasPrefix(class, kafkaClasses) {
			return nil, fmt.Errorf("%s=%s: Java classes are not supported. "+
				"Remove the setting if Apache Kafka's default behavior is sufficient", o.key(key), class)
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
		case o.Listener != "" &&
			!slices.Contains([]string{plainModule, SCRAMModule, oauthModule, kerberosModule}, e.module):
			return nil, fmt.Errorf("the login module %s is a Java class that is not supported: the module for %s is %s",
				e.module, o.Mechanism, o.module())
		case options == nil && e.options["username"] != "":
			// Accept the username and password options of any JAAS login module, as Kafka does.
			options = map[string]string{"username": e.options["username"], "password": e.options["password"]}
		}
	}
	return options, nil
}

// Username returns the user name in the mechanism's JAAS entry. It is empty if there is none or the entry is invalid.
func (o *Options) Username() string {
	entry, _ := o.entry() // Ignore an invalid JAAS entry here, because OpenClient reports it.
	return entry["username"]
}

// entries returns the JAAS login module entries: the one in sasl.jaas.config if that is set, and otherwise those in the
// JAAS file's section for this client or listener.
func (o *Options) entries() ([]jaasEntry, error) {
	if o.JAASConfig != "" {
		entry, err := parseJAASConfig(o.JAASConfig)
		if err != nil {
			return nil, fmt.Errorf(`%s: %w. It has the form %s required name="value";`,
				o.key("sasl.jaas.config"), err, o.module())
		}
		return []jaasEntry{entry}, nil
	}
	if o.JAASFile == "" {
		return nil, nil
	}
	text, err := o.readFile(o.JAASFile)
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

// optionsWithPrefix returns the options whose names start with prefix, with the prefix removed.
func optionsWithPrefix(options map[string]string, prefix string) map[string]string {
	found := map[string]string{}
	for name, value := range options {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			found[rest] = value
		}
	}
	return found
}

// readFile reads a file named in the configuration. Such files are outside the data directories, so the OS file system
// is used directly.
func (o *Options) readFile(name string) ([]byte, error) {
	if o.Files != nil {
		return o.Files.ReadFile(name)
	}
	if o.Listener != "" {
		return readServerFile(name)
	}
	return os.ReadFile(name)
}

// readServerFile reads a file of a listener, whose name can come from a dynamic setting. It rejects pipes and devices,
// which can block or never end.
func readServerFile(name string) ([]byte, error) {
	if info, err := os.Stat(name); err == nil && (!info.Mode().IsRegular() || info.Size() > 16<<20) {
		return nil, fmt.Errorf("%s is not a regular file of at most 16 MiB", name)
	}
	return os.ReadFile(name)
}
