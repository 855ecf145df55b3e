//go:build e2e && linux

package dist

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// securedConfig uses the paths of the certificates and the audit file that the documentation gives.
const securedConfig = `
listeners=SSL://localhost:9092,CONTROLLER://localhost:9093
listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL
inter.broker.listener.name=SSL
ssl.keystore.type=PEM
ssl.keystore.location=/etc/moldau/tls/node.pem
ssl.truststore.type=PEM
ssl.truststore.location=/etc/moldau/tls/ca.pem
ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=node;User:CN=admin
moldau.audit.file=/var/log/moldau/audit.log
`

func TestInstalledServiceRunsUnderSystemd(t *testing.T) {
	t.Parallel()
	host := newShell(t)
	host.run(`
		mmdebstrap --quiet --variant=essential --include=systemd,passwd,rpm bookworm debian
		echo 127.0.0.1 localhost >debian/etc/hosts`)
	for name, c := range map[string]struct{ install, upgrade, remove string }{
		"deb": {install: `dpkg -i $RELEASE.deb`, upgrade: `dpkg -i $RELEASE.deb`, remove: `dpkg --purge moldau`},
		// The dependencies are not in the RPM database of a Debian system.
		"rpm": {
			install: `rpm -i --nodeps $RELEASE.rpm`,
			upgrade: `rpm -U --nodeps --force $RELEASE.rpm`,
			remove:  `rpm -e moldau`,
		},
		// These are the commands of docs/getting-started/install.md.
		"archive": {install: `
			tar -xzf $RELEASE.tar.gz --strip-components 1
			install bin/moldau /usr/bin/
			install -D -m 644 lib/sysusers.d/moldau.conf /etc/sysusers.d/moldau.conf
			install -m 644 lib/systemd/system/moldau.service /etc/systemd/system/
			systemd-sysusers
			install -d -m 750 -o root -g moldau /etc/moldau/tls
			install -d -m 750 -o moldau -g moldau /var/lib/moldau /var/log/moldau
			install -m 640 -o root -g moldau share/doc/moldau/server.properties /etc/moldau/
			systemctl daemon-reload`},
	} {
		t.Run(name, func(t *testing.T) {
			s := boot(t, host)
			s.run(c.install)
			checkService(s)
			if c.upgrade != "" {
				checkPackage(s, c.upgrade, c.remove)
			}
		})
	}
}

// checkService starts the service with the default configuration, and then with TLS and an audit file.
func checkService(s *shell) {
	s.run(`systemctl show moldau -p ActiveState -p UnitFileState`, "ActiveState=inactive", "UnitFileState=disabled")
	s.run(`stat -c '%n %U:%G %a' /etc/moldau/{server.properties,tls} /var/{lib,log}/moldau`,
		"server.properties root:moldau 640", "tls root:moldau 750",
		"/var/lib/moldau moldau:moldau 750", "/var/log/moldau moldau:moldau 750")

	// systemctl returns only when the node is ready, so the commands after it need not wait.
	s.run(`systemctl enable --now moldau; moldau topics create orders; echo first | moldau produce orders`)
	s.run(`stat -c %U /proc/$(systemctl show moldau -P MainPID)`, "moldau")
	s.run(`systemctl stop moldau; systemctl show moldau -p Result`, "Result=success")

	s.run(`
		moldau certs node node localhost
		moldau certs client admin
		install -o root -g moldau -m 640 certs/node.pem certs/ca.pem /etc/moldau/tls/
		sed -i /^listeners=/d /etc/moldau/server.properties
		echo '` + securedConfig + `' >>/etc/moldau/server.properties
		systemctl start moldau`)
	s.run(`export MOLDAU_CONFIG=certs/admin.properties; moldau consume orders --to end; moldau topics create audited`,
		"first")
	s.await(`grep audited /var/log/moldau/audit.log`)
}

// checkPackage checks the package's other files, an upgrade and the removal. The service is running.
func checkPackage(s *shell, upgrade, remove string) {
	s.run(`/usr/lib/moldau/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list \
		--command-config certs/admin.properties`, "orders")
	// Nothing on the default PATH may conflict with a Kafka installation.
	s.run(`test -z "$(compgen -c kafka-)"; ls /usr/share/man/man1/moldau.1.gz`)

	s.run(`pid=$(systemctl show moldau -P MainPID); `+upgrade+`
		test "$pid" = "$(systemctl show moldau -P MainPID)"
		systemctl is-enabled moldau
		cat /etc/moldau/server.properties`, "ssl.client.auth=required")

	s.run(`pid=$(systemctl show moldau -P MainPID); ` + remove + `
		test ! -e /proc/$pid
		test ! -e /usr/bin/moldau
		test ! -e /usr/lib/moldau
		ls /var/lib/moldau/orders-0/*.log /var/log/moldau/audit.log /etc/moldau/tls/node.pem`)
}

// boot boots a copy of the Debian system in host's directory, and returns a root shell in it.
func boot(t *testing.T, host *shell) *shell {
	t.Helper()
	h := *host
	h.t = t
	name := strings.ReplaceAll(t.Name(), "/", "-")
	h.run(`cp -a debian ` + name)
	cgroups := newCgroups(t)
	h.startSandbox(
		`for dir in `+strings.Join(cgroups, " ")+`; do echo $$ >$dir/cgroup.procs; done`,
		`systemd-nspawn --boot --directory `+name+` --machine debian --register=no --keep-unit --private-network `+
			`--link-journal=no --console=pipe --bind-ro "$DIST:/dist"`)

	procs := filepath.Join(cgroups[0], "payload/init.scope/cgroup.procs")
	h.await(`grep . ` + procs)
	pids, err := os.ReadFile(procs)
	if err != nil {
		t.Fatal(err)
	}
	s := &shell{
		t: t,
		enter: []string{
			"nsenter", "--all", "--target", strings.Fields(string(pids))[0],
			"env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root",
		},
		prelude: "cd /root\nRELEASE=/dist/" + baseName + "\n",
	}
	s.logOnFailure(`journalctl --no-pager --lines 30`)
	s.await(`systemctl is-active multi-user.target`)
	return s
}

// newCgroups creates a cgroup in each hierarchy that systemd manages, so that the booted system stays apart from the
// services of this machine. It returns their directories.
func newCgroups(t *testing.T) []string {
	t.Helper()
	// systemd-nspawn uses the same path in all hierarchies.
	name := "moldau-test-" + rand.Text()
	var dirs []string
	// The first directory is a hierarchy with cgroup v2, and the others are hierarchies with the hybrid layout.
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd"} {
		if _, err := os.Stat(filepath.Join(root, "cgroup.procs")); err != nil {
			continue
		}
		dir := filepath.Join(root, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { (&shell{t: t}).await(`find ` + dir + ` -depth -type d -exec rmdir {} +`) })
		dirs = append(dirs, dir)
	}
	if len(dirs) == 0 {
		t.Fatal("systemd needs cgroups, but /sys/fs/cgroup has none")
	}
	return dirs
}
