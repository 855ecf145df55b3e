package acl

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Policy is what a node's configuration says beside the ACLs.
type Policy struct {
	// Open says that the node has no authorizer: everything is allowed.
	Open bool
	// SuperUsers is super.users.
	SuperUsers []string
	// AllowIfNoACL is allow.everyone.if.no.acl.found.
	AllowIfNoACL bool
}

// Action is what somebody wants to do.
type Action struct {
	Principal string
	// Host is the IP address, without a port. Anything else matches only ACLs for all hosts.
	Host      string
	Operation kmsg.ACLOperation
	// Resource must be of one of the six types.
	Resource Resource
}

// Decision is whether an action is allowed, and why.
type Decision struct {
	Allowed bool
	Reason  Reason
	// Rule is the ACL that decides, if the reason is ByACL. It belongs to the Index.
	Rule *Binding
}

// Reason is what a Decision rests on.
type Reason uint8

// The reasons.
const (
	NotLoaded    Reason = iota // The ACLs are not known yet.
	NoAuthorizer               // Policy.Open.
	SuperUser                  // Policy.SuperUsers.
	ByACL                      // Decision.Rule.
	NoneAllows                 // The resource has ACLs, and none is for this action.
	NoACL                      // It has none: Policy.AllowIfNoACL.
)

// Decide decides, without allocating. A nil Index stands for ACLs that are not known yet.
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

// String names the rule that decides.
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

// Hint returns the command that takes away what the action was denied for. It is safe to paste into
// a shell, whatever names a client has made up.
func (a Action) Hint(d Decision) string {
	if d.Rule != nil {
		return "moldau acls remove --deny " + d.Rule.arguments()
	}
	b := Binding{Pattern{a.Resource.Name, a.Resource.Type, Literal}, a.Principal, Wildcard, a.Operation, Allow}
	if a.Resource.Any || b.Name == Wildcard { // Who asks for a topic named * must not be given all.
		b.Name = "NAME"
	}
	return "moldau acls allow " + b.arguments()
}

func (b Binding) arguments() string {
	words := []string{Quote(b.Principal), Word(b.Operation), "--" + Word(b.Type)}
	if b.Type != kmsg.ACLResourceTypeCluster {
		words = append(words, Quote(b.Name))
	}
	if b.PatternType == Prefixed {
		words = append(words, "--prefixed")
	}
	if b.Host != Wildcard {
		words = append(words, "--host", Quote(b.Host))
	}
	return strings.Join(words, " ")
}

// Quote returns a text as one word of a POSIX shell.
func Quote(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:/@=,"
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'"'"'`) + "'"
}
