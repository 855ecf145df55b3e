//go:build e2e

package platform

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// fault is one kind of failure or operation. It may occur several times in a seed. When inject returns, all servers are
// running again, but the parts may still be recovering.
type fault struct {
	name   string
	inject func(*platform)
	// needs lists the parts without which the fault is left out.
	needs []string
	// settings has the lines that the nodes get if the schedule includes the fault.
	settings string
}

func (f fault) String() string { return f.name }

func allFaults() []fault {
	return []fault{
		{name: "kill-node", inject: killNode},
		{name: "kill-cluster", inject: killCluster},
		{name: "kill-children", inject: killChildren},
		{name: "kill-application", inject: killApplication, needs: []string{"streams"}},
		{name: "lose-state", inject: loseApplicationState, needs: []string{"streams"}},
		{name: "kill-database", inject: killDatabase},
		{name: "freeze-node", inject: freezeNode},
		{name: "freeze-application", inject: freezeApplication, needs: []string{"streams"}},
		{name: "pause-connector", inject: pauseConnector},
		{name: "pause-query", inject: pauseUpstreamQuery, needs: []string{"sql-window"}},
		{name: "pause-load", inject: pauseLoad},
		{name: "rolling-restart", inject: restartAllNodes},
		{name: "decommission", inject: replaceNode},
		{name: "demote-node", inject: demoteNode},
		{name: "quotas", inject: throttleUsers},
		{name: "settings", inject: changeSettings},
		{name: "listener", inject: addListener},
		{name: "two-phase-commit", inject: commitAfterCrash, settings: twoPhaseSettings},
		{name: "add-column", inject: addColumn},
		{name: "widen-column", inject: widenColumn},
		{name: "add-table", inject: addTable},
		{name: "store-outage", inject: interruptStore},
		{name: "drill", inject: runDrill, settings: journalSettings},
		{name: "restore", inject: restoreOnce},
		{name: "restore-twice", inject: restoreTwice},
	}
}

// selectFaults returns the faults that the flag -faults selects, and that can run with the given parts.
func selectFaults(names string, parts []part) ([]fault, error) {
	selected, err := selectByName(allFaults(), names)
	isMissing := func(name string) bool { return !slices.Contains(namesOf(parts), name) }
	selected = slices.DeleteFunc(selected, func(f fault) bool { return slices.ContainsFunc(f.needs, isMissing) })
	if err == nil && len(selected) == 0 {
		err = fmt.Errorf("none of the faults %q can run with the parts %v", names, parts)
	}
	return selected, err
}

// schedule returns the faults of a seed. All seeds take consecutive pieces from one sequence of random permutations, so
// the first seeds together have every kind of fault before any is repeated.
func schedule(kinds []fault, seed, count int) (planned []fault) {
	for i := (seed - 1) * count; i < seed*count; i++ {
		permutation := newRandom(0, i/len(kinds)).Perm(len(kinds))
		planned = append(planned, kinds[permutation[i%len(kinds)]])
	}
	return planned
}

// faultsToCover returns the number of faults in each seed with which the first seeds have every kind.
func faultsToCover(kinds []fault, seeds int) int { return (len(kinds) + seeds - 1) / seeds }

// parseSeeds parses a seed, or an inclusive range of seeds.
func parseSeeds(text string) (first, last int, _ error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, _ = strconv.Atoi(from)
	last, _ = strconv.Atoi(to)
	if first < 1 || last < first {
		return 0, 0, fmt.Errorf("-seeds %s is invalid: use a positive number, or a range such as 1-100", text)
	}
	return first, last, nil
}

// selectByName filters items by a comma-separated list. A name with a leading minus removes an item. If the list has no
// other names, the result has all remaining items.
func selectByName[T fmt.Stringer](all []T, list string) ([]T, error) {
	var included, excluded []string
	for entry := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		name, isExcluded := strings.CutPrefix(entry, "-")
		switch {
		case !slices.Contains(namesOf(all), name):
			return nil, fmt.Errorf("%q is unknown: choose from %s", name, strings.Join(namesOf(all), ", "))
		case isExcluded:
			excluded = append(excluded, name)
		default:
			included = append(included, name)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool {
		return slices.Contains(excluded, item.String()) || included != nil && !slices.Contains(included, item.String())
	}), nil
}

func namesOf[T fmt.Stringer](items []T) (names []string) {
	for _, item := range items {
		names = append(names, item.String())
	}
	return names
}
