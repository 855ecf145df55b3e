package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

func checkCertificates(e *examination) {
	e.omitUnknownControllers()
	// Several listeners and nodes often share a certificate, which is then one finding.
	type identity struct {
		store, subject      string
		notBefore, notAfter int64
	}
	var uses groups[identity]
	user := map[identity]*node{}
	for i := range e.nodes {
		n := &e.nodes[i]
		if n.Report == nil {
			hasTLS := slices.ContainsFunc(n.listeners, func(l nodetag.Listener) bool { return l.Encrypted })
			if n.listeners == nil || hasTLS || n.Configs["moldau.http.ssl.enable"] == "true" {
				e.omitUnreported(n)
			}
			continue
		}
		for _, c := range n.Report.Certificates {
			id := identity{c.Store, c.Subject, c.NotBefore.Unix(), c.NotAfter.Unix()}
			uses.add(id, fmt.Sprintf("listener %s on node %d", c.Listener, n.NodeID))
			user[id] = cmp.Or(user[id], n)
		}
	}
	for _, c := range uses.keys {
		expiry := time.Unix(c.notAfter, 0)
		left, lifetime := expiry.Sub(e.Now), expiry.Sub(time.Unix(c.notBefore, 0))
		// A short-lived certificate is usually renewed automatically when a third of its lifetime remains.
		if left >= min(30*day, lifetime/4) {
			continue
		}
		f := Finding{
			Severity: Warning,
			Summary: fmt.Sprintf("The certificate %s expires in %s, at %s",
				c.subject, human.Duration(left), expiry.UTC().Format(time.RFC3339)),
			Risk:     "Clients and other nodes cannot open connections after the expiry.",
			Affected: uses.items[c],
			Hint: "Write a renewed certificate to the file that the node's settings name. The node reloads it " +
				"without a restart. See docs/operations/tls.md.",
			Command: describeNodeCommand(user[c]),
		}
		if left < 0 {
			f.Summary = fmt.Sprintf("The certificate %s expired at %s", c.subject, expiry.UTC().Format(time.RFC3339))
		}
		if c.store == "truststore" {
			// This is never critical, because a trust store may keep a CA that is no longer in use.
			f.Risk = "The nodes reject the certificates that this CA has signed after the expiry."
			f.Hint = "Add the renewed CA to the trust store, or remove this one if it is not used. " +
				"See docs/operations/tls.md."
		} else if left < min(7*day, lifetime/10) {
			f.Severity = Critical
		}
		e.report(f)
	}
}

// describeNodeCommand returns the command that shows the settings of a node. Clients cannot read those of a node that
// is only a controller, so the command then shows its address.
func describeNodeCommand(n *node) string {
	if !n.Broker {
		return "moldau cluster nodes"
	}
	return fmt.Sprint("moldau configs describe broker ", n.NodeID)
}

// exposure is a way in which a listener is open to other machines.
type exposure struct {
	severity            Severity
	summary, risk, hint string
}

const (
	enableAuthentication = "Require SASL or client certificates, or bind the listener to localhost. " +
		"See docs/operations/security.md."
	enableAuthorizer = "Set authorizer.class.name and super.users on all nodes, and create ACLs. " +
		"See docs/operations/security.md."
)

// exposureOf returns the worst exposure of a listener. It returns false if the listener is protected.
func exposureOf(l nodetag.Listener, access nodetag.Access) (exposure, bool) {
	switch {
	case !l.Remote:
		return exposure{}, false
	case !l.Authenticated && (!access.Authorizer || access.AnonymousSuperUser || access.AllowIfNoACL):
		hint := enableAuthentication
		if l.HTTP {
			hint = "Add a SASL listener for the HTTP services, or bind their ports to localhost. " +
				"See docs/operations/http-services.md."
		}
		return exposure{
			Critical, "open to other machines without authentication",
			"Anyone who can reach the port can read, change and delete data.", hint,
		}, true
	case !l.Authenticated:
		return exposure{
			Warning, "open to anonymous clients on other machines",
			"Anyone who can reach the port has the permissions of User:ANONYMOUS.", enableAuthentication,
		}, true
	case !access.Authorizer:
		return exposure{
			Warning, "not protected by an authorizer",
			"Every authenticated user can read, change and delete all data.", enableAuthorizer,
		}, true
	case access.AllowIfNoACL:
		return exposure{
			Warning, "open to all users where no ACL exists",
			"Every authenticated user has full access to each resource that has no ACL.",
			"Create the ACLs that your applications need, and remove allow.everyone.if.no.acl.found.",
		}, true
	case !l.Encrypted:
		return exposure{
			Info, "not encrypted",
			"An attacker on the network can read the records, and the passwords of SASL/PLAIN and HTTP.",
			"Enable TLS unless the network is trusted. See docs/operations/tls.md.",
		}, true
	default:
		return exposure{}, false
	}
}

func checkListeners(e *examination) {
	e.omitUnknownControllers()
	var open groups[exposure]
	first := map[exposure]*node{}
	for i := range e.nodes {
		n := &e.nodes[i]
		if n.listeners == nil {
			e.omitUnreported(n)
		}
		for _, l := range n.listeners {
			if x, ok := exposureOf(l, n.access); ok {
				open.add(x, fmt.Sprintf("%s (%s) on node %d", l.Name, l.Address, n.NodeID))
				first[x] = cmp.Or(first[x], n)
			}
		}
	}
	for _, x := range open.keys {
		e.report(Finding{
			Severity: x.severity,
			Summary:  counted(len(open.items[x]), "listener", "is", "are") + " " + x.summary,
			Risk:     x.risk,
			Affected: open.items[x],
			Hint:     x.hint,
			Command:  describeNodeCommand(first[x]),
		})
	}
}
