package certs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/security/ssl"
)

const (
	trustFile = "ca.pem"
	caKeyFile = "ca.key"

	day        = 24 * time.Hour
	caDays     = 3650
	issuedDays = 365
	maxDays    = 36500
)

// certDir holds the certificate directory and the flags of 'moldau certs'.
type certDir struct {
	env  *cmdline.Env
	dir  string
	days int
}

// New returns the command 'moldau certs'.
func New(env *cmdline.Env) *cobra.Command {
	f := &certDir{env: env}
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create certificates for nodes and clients, and inspect key stores",
		Long: `Create a certificate authority (CA), and certificates for nodes and clients, in a directory:

  ca.pem the CA certificate, which is the trust store for all nodes and clients
  ca.key the CA key; it can sign for any identity, so do not copy it to the nodes
  NAME.pem a key and its certificate, for the principal User:CN=NAME
  NAME.properties the settings that use these files, for Moldau and Apache Kafka

The CA is created when it is first needed. To renew a certificate, run the same command again.
A running node reloads the new file automatically.`,
		Example: `  moldau certs node kafka1 kafka1.example.com 10.0.0.1
  moldau certs client alice
  moldau certs show`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().StringVar(&f.dir, "dir", "certs", "directory of the certificates")
	cmd.AddCommand(&cobra.Command{
		Use:     "ca [NAME]",
		Short:   "Create the certificate authority (CA)",
		Example: `  moldau certs ca "Example Kafka CA" --days 1825`,
		Args:    cmdline.Args(0, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			_, err := f.createCA(cmp.Or(args...), cmp.Or(f.days, caDays))
			return err
		},
	}, &cobra.Command{
		Use: "node NAME [HOST...]", Short: "Create or renew a node's certificate",
		Long: `Create or renew a node's certificate for the host names and IP addresses that clients and
other nodes use to reach it. Without HOST, a renewed certificate keeps its hosts, and a new
certificate is valid for NAME and the loopback addresses.`,
		Example: `  moldau certs node localhost
  moldau certs node kafka1 kafka1.example.com 10.0.0.1`,
		Args: cmdline.Args(1, cmdline.Many), RunE: func(_ *cobra.Command, args []string) error {
			return f.issue(ssl.Subject{Name: args[0], Hosts: f.hosts(args[0], args[1:])}, "")
		},
	}, &cobra.Command{
		Use: "client NAME", Short: "Create or renew a client's certificate",
		Example: `  moldau certs client alice
  MOLDAU_CONFIG=certs/alice.properties moldau topics list`,
		Args: cmdline.Args(1, 1), RunE: func(_ *cobra.Command, args []string) error {
			return f.issue(ssl.Subject{Name: args[0]}, "security.protocol=SSL\n")
		},
	})
	for _, c := range cmd.Commands() {
		c.Flags().IntVar(&f.days, "days", 0, "validity in days (default 365, or 3650 for the CA)")
		c.PreRunE = func(*cobra.Command, []string) error {
			if c.Flags().Changed("days") && f.days < 1 || f.days > maxDays {
				return cmdline.Usagef("--days %d: want 1 to %d", f.days, maxDays)
			}
			return nil
		}
	}
	cmd.AddCommand(f.newShow())
	return cmd
}

func (f *certDir) path(name string) string { return filepath.Join(f.dir, name) }

func (f *certDir) createCA(name string, days int) (*ssl.CA, error) {
	for _, file := range []string{caKeyFile, trustFile} {
		if _, err := os.Stat(f.path(file)); err == nil {
			return nil, cmdline.WithHint(fmt.Errorf("a CA already exists: %s", f.path(file)),
				"the CA issues certificates in the directory that contains %s; choose another --dir for a new CA",
				caKeyFile)
		}
	}
	a, err := ssl.NewCA(cmp.Or(name, "Moldau CA "+f.env.Now().UTC().Format(time.DateTime)), time.Duration(days)*day)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(f.dir, 0o755); err != nil {
		return nil, err
	}
	if err := f.write(caKeyFile, a.PEM(), 0o600, os.Link); err != nil {
		return nil, err
	}
	if err := f.write(trustFile, a.CertificatePEM(), 0o644, os.Rename); err != nil {
		return nil, err
	}
	return a, f.env.Printf("Created the CA %s, valid until %s; keep %s secret",
		f.path(trustFile), a.Certificate.NotAfter.Format(time.DateOnly), f.path(caKeyFile))
}

func (f *certDir) loadCA() (*ssl.CA, error) {
	text, err := os.ReadFile(f.path(caKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return f.createCA("", caDays)
	}
	if err != nil {
		return nil, err
	}
	a, err := ssl.ParseCA(text)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.path(caKeyFile), err)
	}
	if f.env.Now().After(a.Certificate.NotAfter) {
		return nil, cmdline.WithHint(fmt.Errorf("the CA in %s has expired", f.dir), "create a new CA in another --dir")
	}
	return a, nil
}

func (f *certDir) hosts(name string, given []string) []string {
	if len(given) > 0 {
		return given
	}
	if former := f.existingHosts(name); len(former) > 0 {
		return former
	}
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	if name != hosts[0] {
		hosts = append(hosts, name)
	}
	return hosts
}

// existingHosts returns the hosts of the existing certificate with the given name, or nil.
func (f *certDir) existingHosts(name string) []string {
	if before, _ := ssl.ReadCertificates(f.path(name+".pem"), ""); len(before) > 0 {
		return ssl.Hosts(before[0])
	}
	return nil
}

func validateSubject(s ssl.Subject) error {
	if !regexp.MustCompile(`^\w[\w.@-]{0,63}$`).MatchString(s.Name) || strings.EqualFold(s.Name+".pem", trustFile) {
		return cmdline.Usagef("the name %q: want up to 64 letters, digits and . _ @ -, and not ca", s.Name)
	}
	for _, host := range s.Hosts {
		if net.ParseIP(host) == nil && !regexp.MustCompile(`^(\*\.)?[\w-]+(\.[\w-]+)*$`).MatchString(host) {
			return cmdline.Usagef("the host %q: want a name or an address, without a port", host)
		}
	}
	return nil
}

// issue creates a certificate and writes it to a new key store. It writes the properties file only if it does not
// exist, because users add their own settings to it.
func (f *certDir) issue(s ssl.Subject, properties string) error {
	if err := validateSubject(s); err != nil {
		return err
	}
	if len(s.Hosts) == 0 && len(f.existingHosts(s.Name)) > 0 {
		return cmdline.WithHint(fmt.Errorf(
			"%s belongs to a node: its key would be overwritten, and the client would get the node's permissions",
			f.path(s.Name+".pem")), "choose another name")
	}
	a, err := f.loadCA()
	if err != nil {
		return err
	}
	identity, err := a.Issue(s, time.Duration(cmp.Or(f.days, issuedDays))*day)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(f.dir)
	if err != nil {
		return err
	}
	store, settings := s.Name+".pem", s.Name+".properties"
	if err := f.write(store, identity.PEM(), 0o600, os.Rename); err != nil {
		return err
	}
	properties += fmt.Sprintf(
		"ssl.keystore.type=PEM\nssl.keystore.location=%s\nssl.truststore.type=PEM\nssl.truststore.location=%s\n",
		escape(filepath.Join(dir, store)), escape(filepath.Join(dir, trustFile)))
	if err := f.write(settings, []byte(properties), 0o600, os.Link); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if len(s.Hosts) == 0 {
		f.warnIfNamedLikeNode(s.Name)
	}
	principal := "User:" + ssl.Name(identity.Certificate.RawSubject)
	if len(s.Hosts) > 0 {
		principal += " at " + strings.Join(s.Hosts, ", ")
	}
	return f.env.Printf("Created %s for %s, valid until %s; the settings are in %s",
		f.path(store), principal, identity.Certificate.NotAfter.Format(time.DateOnly), f.path(settings))
}

// warnIfNamedLikeNode warns if a client's name differs from a node's name only in its final number. A rule in
// ssl.principal.mapping.rules often grants all such names the permissions of a node.
func (f *certDir) warnIfNamedLikeNode(client string) {
	const digits = "0123456789"
	prefix := strings.TrimRight(client, digits)
	if prefix == client {
		return
	}
	files, _ := os.ReadDir(f.dir) // The certificate has been written, so an error must not fail the command.
	for _, file := range files {
		name, ok := strings.CutSuffix(file.Name(), ".pem")
		if ok && strings.TrimRight(name, digits) == prefix && len(f.existingHosts(name)) > 0 {
			f.env.Notef("Warning: the client %s is named like the node %s. If ssl.principal.mapping.rules matches "+
				"both names, the client has the permissions of a node: delete its files and choose another name.",
				client, name)
			return
		}
	}
}

// escape escapes a value for a properties file, which Java reads as Latin-1.
func escape(value string) string {
	var text []byte
	for _, unit := range utf16.Encode([]rune(value)) {
		if unit < ' ' || unit > '~' || unit == '\\' {
			text = fmt.Appendf(text, `\u%04x`, unit)
		} else {
			text = append(text, byte(unit))
		}
	}
	return string(text)
}

// write creates a file atomically, by writing a temporary file and calling place to give it its final name. Pass
// os.Rename to replace an existing file, or os.Link to fail if the file exists.
func (f *certDir) write(name string, data []byte, mode fs.FileMode, place func(from, to string) error) error {
	file, err := os.CreateTemp(f.dir, ".new-")
	if err != nil {
		return err
	}
	// Remove the temporary file. This fails harmlessly if it was renamed to its final name.
	defer func() { _ = os.Remove(file.Name()) }()
	_, err = file.Write(data)
	if err := errors.Join(err, file.Chmod(mode), file.Sync(), file.Close()); err != nil {
		return err
	}
	return place(file.Name(), f.path(name))
}
