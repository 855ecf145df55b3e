package acl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Policy is the part of a node's configuration that affects authorization in addition to the ACLs.
type Policy struct {
	// Open is true if no authorizer is configured, in which case every action is allowed.
	Open bool
	// SuperUsers is the value of super.users.
	SuperUsers []string
	// AllowIfNoACL is the value of allow.everyone.if.no.acl.found.
	AllowIfNoACL bool
}

// Action is an operation that a principal attempts on a resource.
type Action struct {
	Principal string
	// Host is the client's IP address, without a port. Any other value matches only ACLs with the wildcard host.
	Host      string
	Operation kmsg.ACLOperation
	// Resource is the resource being accessed. Its type must be a concrete resource type, not ANY or UNKNOWN.
	Resource Resource
}

// Decision is the result of authorizing an action, together with the reason.
type Decision struct {
	Allowed bool
	Reason  Reason
	// Rule is the deciding ACL if Reason is ByACL. It points into the Index and must not be modified.
	Rule *Binding
}

// Reason identifies the cause of a Decision.
type Reason uint8

// These are the reasons for a decision.
const (
	NotLoaded     Reason = iota // NotLoaded means that the ACLs have not been loaded yet.
	NoAuthorizer                // NoAuthorizer means that the node has no authorizer and allows every action.
	SuperUser                   // SuperUser means that the principal is listed in super.users.
	ByACL                       // ByACL means that the ACL in Decision.Rule allowed or denied the action.
	NoMatchingACL               // NoMatchingACL means that the resource has ACLs, but none matches the action.
	NoACL                       // NoACL means that the resource has no ACLs, so allow.everyone.if.no.acl.found decides.
)

// Decide authorizes an action. It does not allocate. A nil Index means that the ACLs have not been loaded yet.
func (p Policy) Decide(x *Index, a Action) (d Decision) {
	switch {
	case p.Open:
		return Decision{Allowed: true, Reason: NoAuthorizer}
	case slices.Contains(p.SuperUsers, a.Principal):
		return Decision{Allowed: true, Reason: SuperUser}
	case x == nil:
		return Decision{Reason: NotLoaded}
	case a.Resource.Any:
		d = x.types[a.Resource.Type].decideAny(&a)
	default:
		d = x.types[a.Resource.Type].decide(&a, a.Resource.Name, Literal)
	}
	d.Allowed = d.Allowed || d.Reason == NoACL && p.AllowIfNoACL
	return d
}

// String describes the ACL or setting that caused the decision.
func (d Decision) String() string {
	switch {
	case d.Reason == NotLoaded:
		return "the ACLs are not loaded yet"
	case d.Reason == NoAuthorizer:
		return "no authorizer"
	case d.Reason == SuperUser:
		return "super.users"
	case d.Reason == ByACL:
		return d.Rule.String()
	case d.Allowed:
		return "allow.everyone.if.no.acl.found"
	default:
		return "no ACL allows it"
	}
}

// Hint returns a moldau command that changes the ACLs so that the denied action is no longer blocked for that reason.
// The command is safe to paste into a shell, even if a client chose malicious names.
func (a Action) Hint(d Decision) string {
	if d.Rule != nil {
		return "moldau acls remove --deny " + d.Rule.arguments()
	}
	b := Binding{Pattern{a.Resource.Name, a.Resource.Type, Literal}, a.Principal, Wildcard, a.Operation, Allow}
	if a.Resource.Any || b.Name == Wildcard {
		// Suggest the placeholder NAME instead of "*". A client can request a topic that is literally named "*", but an
		// ACL for that name would grant access to all topics.
		b.Name = "NAME"
	}
	return "moldau acls allow " + b.arguments()
}

func (b Binding) arguments() string {
	words := []string{Quote(b.Principal), CLIName(b.Operation), "--" + CLIName(b.Type)}
	if b.Type != kmsg.ACLResourceTypeCluster {
		words = append(words, Quote(b.Name))
	} else if mirror, ok := strings.CutPrefix(b.Name, MirrorPrefix); ok {
		words = append(words[:2], "--mirror", Quote(cmp.Or(mirror, Wildcard)))
	}
	if b.PatternType == Prefixed {
		words = append(words, "--prefixed")
	}
	if b.Host != Wildcard {
		words = append(words, "--host", Quote(b.Host))
	}
	return strings.Join(words, " ")
}

// Quote quotes a string, if necessary, so that a POSIX shell treats it as one word.
func Quote(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:/@=,"
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'"'"'`) + "'"
}
