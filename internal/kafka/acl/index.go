package acl

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Index organizes ACLs by resource and principal. A decision needs one lookup per distinct prefix length, regardless of
// the number of ACLs. An Index is immutable and may be shared.
type Index struct {
	size  int
	types [kmsg.ACLResourceTypeUser + 1]patterns
}

// patterns holds the ACLs of one resource type, indexed by resource pattern.
type patterns struct {
	literal, prefixed map[string]principals
	// lengths holds the distinct lengths of the name prefixes of prefixed ACLs, in ascending order.
	lengths []int
	// all holds every ACL of the resource type, regardless of its pattern.
	all principals
}

// principals maps each principal to its ACLs.
type principals map[string][]*rule

// rule is an ACL with its operation set and host range precomputed for matching.
type rule struct {
	Binding
	operationMask uint32
	hosts         netip.Prefix
}

// NewIndex indexes a copy of the ACLs. ACLs with an unknown resource type never match.
func NewIndex(bindings []Binding) *Index {
	x := &Index{size: len(bindings)}
	rules := make([]rule, len(bindings))
	for i, b := range bindings {
		if Operations(b.Type) != 0 {
			rules[i] = rule{b, b.operations(), parseHostRange(b.Host)}
			x.types[b.Type].add(&rules[i])
		}
	}
	return x
}

// Len returns the number of ACLs.
func (x *Index) Len() int { return x.size }

func (p *patterns) add(r *rule) {
	if p.all == nil {
		p.literal = map[string]principals{}
		p.prefixed = map[string]principals{}
		p.all = principals{}
	}
	byName := p.literal
	if r.PatternType == Prefixed {
		byName = p.prefixed
		if i, found := slices.BinarySearch(p.lengths, len(r.Name)); !found {
			p.lengths = slices.Insert(p.lengths, i, len(r.Name))
		}
	}
	if byName[r.Name] == nil {
		byName[r.Name] = principals{}
	}
	byName[r.Name][r.Principal] = append(byName[r.Name][r.Principal], r)
	p.all[r.Principal] = append(p.all[r.Principal], r)
}

// decide returns the authorization decision for a resource name or name prefix. It applies the wildcard ACLs, then the
// matching prefixed ACLs, and, for a literal name, the ACLs with exactly that name.
func (p *patterns) decide(a *Action, name string, patternType kmsg.ACLResourcePatternType) Decision {
	d := Decision{Reason: NoACL}
	d.apply(p.literal[Wildcard], a)
	for _, n := range p.lengths {
		if n > len(name) {
			break
		}
		d.apply(p.prefixed[name[:n]], a)
	}
	if patternType == Literal {
		d.apply(p.literal[name], a)
	}
	return d
}

// decideAny decides whether the action is allowed on at least one resource of the requested type. There must be a
// matching ALLOW ACL, and at least one of its resources must not be covered by a DENY ACL.
func (p *patterns) decideAny(a *Action) Decision {
	d := p.decide(a, "", Prefixed)
	if d.Rule != nil {
		return d
	}
	for r := range p.all.matching(a) {
		if r.Permission == Allow && p.decide(a, r.Name, r.PatternType).Allowed {
			return Decision{Allowed: true, Reason: ByACL, Rule: &r.Binding}
		}
	}
	return d
}

// apply updates the authorization decision with the ACLs of one matching resource pattern. A DENY ACL takes precedence
// over an ALLOW ACL.
func (d *Decision) apply(acls principals, a *Action) {
	if acls == nil {
		return
	}
	if d.Reason == NoACL {
		d.Reason = NoMatchingACL
	}
	for r := range acls.matching(a) {
		if d.Rule == nil || d.Allowed {
			*d = Decision{Allowed: r.Permission == Allow, Reason: ByACL, Rule: &r.Binding}
		}
	}
}

// matching yields the ACLs that match the action's principal, operation and host.
func (p principals) matching(a *Action) iter.Seq[*rule] {
	return func(yield func(*rule) bool) {
		for _, principal := range [...]string{WildcardPrincipal, a.Principal} {
			for _, r := range p[principal] {
				if r.operationMask&operationBit(a.Operation) != 0 && r.matchesHost(a.Host) && !yield(r) {
					return
				}
			}
		}
	}
}

func (r *rule) matchesHost(host string) bool {
	if r.Host == Wildcard || r.Host == host {
		return true
	}
	addr, err := netip.ParseAddr(host)
	return err == nil && r.hosts.Contains(addr.Unmap().WithZone(""))
}
