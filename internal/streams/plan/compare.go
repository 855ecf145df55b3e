package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
)

// Impact says what a change does to the state of an application. A higher value is more severe.
type Impact int

const (
	// Safe indicates that no state is lost.
	Safe Impact = iota
	// LosesState indicates that the new version no longer uses a store or a repartition topic. The user may allow this.
	LosesState
	// Incompatible indicates that the new version would misread the existing data. It must not start.
	Incompatible
)

// String returns "safe", "loses state" or "incompatible".
func (i Impact) String() string {
	return [...]string{Safe: "safe", LosesState: "loses state", Incompatible: "incompatible"}[i]
}

// Change describes what happens to one store or topic when a new version starts.
type Change struct {
	// Text consists of complete sentences without control characters.
	Text   string
	Impact Impact
}

// Compare returns the consequences of replacing the running plan with the next one, the most severe first. It matches
// stores and topics by name. The result is empty if the plans are equal, or if running is nil.
//
// Compare cannot see into the user's functions, and it does not know the partition counts that the broker chooses.
func Compare(running, next *Plan) []Change {
	if running == nil {
		return nil
	}
	c := comparison{application: next.Application}
	before, after := inventoryOf(running), inventoryOf(next)
	eachName(before.stores, after.stores, c.compareStore)
	eachName(before.repartitions, after.repartitions, c.compareRepartition)
	eachName(before.globals, after.globals, c.compareGlobal)
	eachName(before.sources, after.sources, func(name string, old, now *Topic) {
		c.compareTopic("input", name, old, now)
	})
	eachName(before.sinks, after.sinks, func(name string, old, now *Topic) { c.compareTopic("output", name, old, now) })
	if len(c.changes) == 0 {
		if running.String() == next.String() {
			return nil
		}
		c.add(Safe, "The operators have changed.")
	}
	changes := append(c.changes, c.kept...)
	sorts.SortStableFunc(changes, func(a, b Change) int { return cmp.Compare(b.Impact, a.Impact) })
	return changes
}

// inventory holds the stores and topics of a plan by name.
type inventory struct {
	stores                       map[string]*placedStore
	globals                      map[string]*Store
	repartitions, sources, sinks map[string]*Topic
}

// placedStore is a store together with the input of its subtopology, which determines its partitions.
type placedStore struct {
	Store
	*taskInput
}

// taskInput describes the source topics of a subtopology.
type taskInput struct {
	// topics holds the sorted names.
	topics []string
	// minTasks is the highest explicit partition count. If exact is true, every topic has an explicit count, so there
	// are exactly minTasks tasks.
	minTasks int32
	exact    bool
}

func inventoryOf(p *Plan) inventory {
	inv := inventory{
		stores: map[string]*placedStore{}, globals: map[string]*Store{},
		repartitions: map[string]*Topic{}, sources: map[string]*Topic{}, sinks: map[string]*Topic{},
	}
	for _, s := range p.Globals {
		inv.globals[s.Name] = &s
	}
	for _, sub := range p.Subtopologies {
		input := &taskInput{exact: true}
		for _, t := range sub.Topics(Source) {
			input.topics = append(input.topics, t.Name)
			input.minTasks, input.exact = max(input.minTasks, t.Partitions), input.exact && t.Partitions > 0
			if t.Repartition {
				inv.repartitions[t.Name] = &t
			} else {
				inv.sources[t.Name] = &t
			}
		}
		sorts.Sort(input.topics)
		for _, t := range sub.Topics(Sink) {
			if !t.Repartition {
				inv.sinks[t.Name] = &t
			}
		}
		for _, s := range sub.Stores {
			inv.stores[s.Name] = &placedStore{s, input}
		}
	}
	return inv
}

// eachName calls compare for each name of either map in alphabetical order. A missing entry is nil.
func eachName[T any](before, after map[string]*T, compare func(name string, old, now *T)) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range sorts.SortedKeys(all) {
		compare(name, before[name], after[name])
	}
}

type comparison struct {
	application string
	// kept lists the unchanged stores. They are reported only together with other changes.
	changes, kept []Change
}

func (c *comparison) add(impact Impact, format string, args ...any) {
	c.changes = append(c.changes, Change{Printable(fmt.Sprintf(format, args...)), impact})
}

func (c *comparison) addIncompatible(format string, args ...any) {
	c.add(Incompatible, "%s Rename it, or run 'moldau streams reset %s' to process the input again.",
		fmt.Sprintf(format, args...), c.application)
}

func (c *comparison) compareStore(name string, old, now *placedStore) {
	switch {
	case old == nil:
		c.add(Safe, "Store %s is new. It starts empty, unless its changelog remains from an earlier version. "+
			"It does not see input that was already processed.", name)
	case now == nil && IsHistory(old.Changelog):
		c.add(Safe, "Store %s is removed. It had only temporary entries.", name)
	case now == nil && IsSortBuffer(name):
		c.add(LosesState, "Store %s is removed, so the records that wait in it are never processed. "+
			"'moldau streams describe %s' shows whether there are any.", name, c.application)
	case now == nil:
		c.add(LosesState, "Store %s is removed or renamed, so its state is no longer used.", name)
	case old.shape() != now.shape():
		c.addIncompatible("Store %s changes from %s to %s, so its entries cannot be read.",
			name, old.shape(), now.shape())
	case old.exact && now.minTasks > old.minTasks, now.exact && now.minTasks < old.minTasks:
		c.addIncompatible("The input of store %s changes from %d to %d partitions, so its keys would move to "+
			"other tasks.", name, old.minTasks, now.minTasks)
	case !slices.Equal(old.topics, now.topics):
		c.add(Safe, "Store %s is kept. Its tasks read %s instead of %s, which needs the same keys and the same "+
			"number of partitions.", name, list(now.topics), list(old.topics))
	case old.RetentionMs != now.RetentionMs:
		c.add(Safe, "Store %s is kept. Its retention changes from %v to %v.", name,
			time.Duration(old.RetentionMs)*time.Millisecond, time.Duration(now.RetentionMs)*time.Millisecond)
	default:
		c.kept = append(c.kept, Change{Printable("Store " + name + " is kept."), Safe})
	}
}

func (c *comparison) compareRepartition(name string, old, now *Topic) {
	switch {
	case old == nil:
		c.add(Safe, "Repartition topic %s is new.", name)
	case now == nil:
		c.add(LosesState, "Repartition topic %s is removed or renamed, so its unprocessed records are lost.", name)
	case old.Formats != now.Formats:
		c.addIncompatible("Repartition topic %s changes from%s to%s, so its records cannot be read.",
			name, old.suffix(), now.suffix())
	case old.Partitions == now.Partitions:
	case old.Partitions > 0 && now.Partitions > 0:
		c.addIncompatible("Repartition topic %s changes from %d to %d partitions, but an internal topic keeps "+
			"its partition count.", name, old.Partitions, now.Partitions)
	default:
		c.add(Safe, "Repartition topic %s is kept. Only one of the versions sets its partition count, so the "+
			"broker's choice must also be %d.", name, max(old.Partitions, now.Partitions))
	}
}

// compareGlobal reports only safe changes, because a global table is a copy of a topic that the user owns.
func (c *comparison) compareGlobal(name string, old, now *Store) {
	switch {
	case old == nil:
		c.add(Safe, "Global table %s is new. Each instance loads it from topic %s.", name, now.Changelog)
	case now == nil:
		c.add(Safe, "Global table %s is removed. Topic %s is not affected.", name, old.Changelog)
	case *old != *now:
		c.add(Safe, "Global table %s reads topic %s%s instead of %s%s.",
			name, now.Changelog, now.suffix(), old.Changelog, old.suffix())
	}
}

func (c *comparison) compareTopic(role, name string, old, now *Topic) {
	switch {
	case old == nil:
		c.add(Safe, "Topic %s is a new %s.", name, role)
	case now == nil:
		c.add(Safe, "Topic %s is no longer an %s.", name, role)
	case old.Formats != now.Formats:
		c.add(Safe, "The formats of %s topic %s change from%s to%s.", role, name, old.suffix(), now.suffix())
	}
}

// list joins the first few names.
func list(names []string) string {
	const shown = 4
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, " and ")
}
