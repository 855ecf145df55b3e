package cli

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/kafkascripts"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/service"
)

// startSummary is the text that 'moldau start' prints on a terminal when the node is ready.
type startSummary struct {
	env *cmdline.Env
	// program is the name by which a shell can run this binary.
	program string
	node    nodehooks.Probe
	// took is the duration of the node's startup.
	took time.Duration
}

func (s startSummary) print() error {
	env, v := s.env, newVersions()
	lines := []string{
		env.Bold("Moldau "+v.Moldau) + " is " + env.Good("ready") +
			env.Faint(fmt.Sprintf(" (Kafka %s, started in %v)", v.Kafka, s.took.Round(time.Millisecond))),
		"",
	}
	add := func(name, value string) {
		if value != "" {
			lines = append(lines, fmt.Sprintf("  %-16s %s", name, value))
		}
	}
	for _, l := range s.node.Listeners {
		address := env.Key(l.Address())
		if l.Name != "PLAINTEXT" {
			address += env.Faint(" (" + l.Name + ")")
		}
		add("Kafka", address)
	}
	if !s.node.Config.IsBroker {
		for _, l := range s.node.Config.AdvertisedControllerListeners {
			add("Controller", env.Key(l.Address()))
		}
	}
	// The main HTTP port serves the other services only together with the console.
	console := withLocalhost(s.node.ServiceURL(service.Console))
	hasConsole := s.node.Config.IsBroker && s.node.Config.HTTP.ConsoleEnable
	if console != "" && !hasConsole {
		add("Metrics", env.Key(console+"/metrics"))
		console = ""
	}
	add("Console", env.Key(console))
	hasCatalog := s.node.Config.Store.URL != "" && s.node.Config.Iceberg.Catalog.URL == ""
	for _, d := range services() {
		address := withLocalhost(s.node.ServiceURL(d.Name))
		if console != "" {
			address = cmp.Or(address, console+d.Path)
		}
		if d.Name != service.Console && (d.Name != service.Iceberg || hasCatalog) {
			add(strings.ToUpper(d.Title[:1])+d.Title[1:], env.Key(address))
		}
	}
	add("Data", strings.Join(s.node.Config.LogDirs, ", "))
	if store, err := objstore.ParseURL(s.node.Config.Store.URL); err == nil {
		add("Store", store.String())
	}
	lines = append(lines, "")
	if commands := s.commands(); len(commands) > 0 {
		lines = append(lines, "Try it in another terminal:", "  "+strings.Join(commands, "\n  "), "")
	}
	lines = append(lines, env.Faint("Press Ctrl-C to stop. For the full log, start with --log-level info."))
	return env.Printf("%s", strings.Join(lines, "\n"))
}

// commands returns commands that address this node. It returns nil if every client listener needs TLS or SASL settings.
func (s startSummary) commands() []string {
	i := slices.IndexFunc(s.node.Listeners, func(l config.Listener) bool {
		return !l.SecurityProtocol.TLS() && !l.SecurityProtocol.SASL()
	})
	if i < 0 {
		return nil
	}
	flags := ""
	address := s.node.Listeners[i].Address()
	if s.env.SelectsCluster() || address != fmt.Sprint("localhost:", defaultPort) {
		flags = " -b " + human.ShellQuote(address)
	}
	return []string{
		"echo hello | " + s.program + " produce greetings --create" + flags,
		s.program + " consume greetings" + flags,
	}
}

// withLocalhost replaces the host of a URL with "localhost" if it is 127.0.0.1, ::1 or the address of all interfaces.
func withLocalhost(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	ip, err := netip.ParseAddr(u.Hostname())
	if err == nil && (ip.IsUnspecified() || ip == netip.IPv6Loopback() || ip.String() == "127.0.0.1") {
		u.Host = net.JoinHostPort("localhost", u.Port())
	}
	return u.String()
}

// programName returns the name by which a shell in the current directory can run the binary that was called as arg0.
// That is the plain file name if $PATH leads to the same file, and arg0 otherwise.
func programName(arg0 string) string {
	if kafkascripts.IsScript(arg0) { // kafka-server-start does not take moldau's subcommands.
		return "moldau"
	}
	name := filepath.Base(arg0)
	if found, err := exec.LookPath(name); err == nil {
		onPath, pathErr := os.Stat(found)
		called, calledErr := os.Stat(arg0)
		if pathErr == nil && calledErr == nil && os.SameFile(onPath, called) {
			return human.ShellQuote(name)
		}
	}
	return human.ShellQuote(arg0)
}
