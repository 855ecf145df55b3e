package acl

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Index holds ACLs so that a decision looks only at those of its resource and principal: it costs a
// look-up for each length that prefixes have, however many ACLs there are. It never changes and
// may be shared.
type Index struct {
	size  int
	types [kmsg.ACLResourceTypeUser + 1]patterns
}

// patterns are the ACLs of one type of resource.
type patterns struct {
	literal, prefixed map[string]principals
	// lengths are those of the keys of prefixed, ascending.
	lengths []int
	// all has them whatever their pattern.
	all principals
}

// principals are ACLs by their principal.
type principals map[string][]*rule

// rule is an ACL, ready to be compared.
type rule struct {
	Binding
	decides uint32
	hosts   netip.Prefix
}

// NewIndex indexes a copy of the ACLs. Those of unknown types decide nothing.
func NewIndex(bindings []Binding) *Index {
	x := &Index{size: len(bindings)}
	rules := make([]rule, len(bindings))
	for i, b := range bindings {
		if Operations(b.Type) != 0 {
			rules[i] = rule{b, b.operations(), hostsOf(b.Host)}
			x.types[b.Type].add(&rules[i])
		}
	}
	return x
}

// Len returns the number of ACLs.
func (x *Index) Len() int { return x.size }

func (p *patterns) add(r *rule) {
	if p.all == nil {
		p.literal, p.prefixed, p.all = map[string]principals{}, map[string]principals{}, principals{}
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

// decide weighs the ACLs that cover all resources of the pattern, from the widest to the narrowest.
func (p *patterns) decide(a *Action, name string, patternType kmsg.ACLResourcePatternType) Decision {
	d := Decision{Reason: NoACL}
	d.weigh(p.literal[Wildcard], a)
	for _, n := range p.lengths {
		if n > len(name) {
			break
		}
		d.weigh(p.prefixed[name[:n]], a)
	}
	if patternType == Literal {
		d.weigh(p.literal[name], a)
	}
	return d
}

// decideAny looks for an ACL that allows the action on something that is not wholly denied.
func (p *patterns) decideAny(a *Action) Decision {
	d := p.decide(a, "", Prefixed)
	if d.Rule != nil {
		return d
	}
	for r := range p.all.deciding(a) {
		if r.Permission == Allow && p.decide(a, r.Name, r.PatternType).Allowed {
			return Decision{Allowed: true, Reason: ByACL, Rule: &r.Binding}
		}
	}
	return d
}

// weigh takes the ACLs of one more pattern into account.
func (d *Decision) weigh(of principals, a *Action) {
	if of == nil {
		return
	}
	if d.Reason == NoACL {
		d.Reason = NoneAllows
	}
	for r := range of.deciding(a) {
		if d.Rule == nil || d.Allowed {
			*d = Decision{Allowed: r.Permission == Allow, Reason: ByACL, Rule: &r.Binding}
		}
	}
}

// deciding yields the ACLs that are for the action's principal, operation and host.
func (p principals) deciding(a *Action) iter.Seq[*rule] {
	return func(yield func(*rule) bool) {
		for _, principal := range [...]string{Everybody, a.Principal} {
			for _, r := range p[principal] {
				if r.decides&bit(a.Operation) != 0 && r.isFrom(a.Host) && !yield(r) {
					return
				}
			}
		}
	}
}

func (r *rule) isFrom(host string) bool {
	if r.Host == Wildcard || r.Host == host {
		return true
	}
	addr, err := netip.ParseAddr(host)
	return err == nil && r.hosts.Contains(addr.Unmap().WithZone(""))
}
