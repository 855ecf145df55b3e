package config

import (
	"slices"
	"strings"
)

// AppendToList returns the value of a LIST key after appending the comma-separated elements of added that are not in
// the list yet. It starts from current, or from the key's default if current is nil. As in Kafka, commas at the end
// of added are ignored.
func (d *Def) AppendToList(name string, current *string, added string) string {
	list := d.list(name, current)
	for value := range strings.SplitSeq(strings.TrimRight(added, ","), ",") {
		if !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return strings.Join(list, ",")
}

// SubtractFromList is like AppendToList but removes the elements.
func (d *Def) SubtractFromList(name string, current *string, removed string) string {
	list := d.list(name, current)
	for value := range strings.SplitSeq(removed, ",") {
		if at := slices.Index(list, value); at >= 0 {
			list = slices.Delete(list, at, at+1)
		}
	}
	return strings.Join(list, ",")
}

// list returns the non-empty elements of the comma-separated value current. If current is nil, it uses the default of
// the named key.
func (d *Def) list(name string, current *string) []string {
	var list []string
	if current != nil {
		list = strings.Split(*current, ",")
	} else if key, ok := d.Lookup(name); ok {
		defaults, _ := key.Default.([]string)
		list = slices.Clone(defaults)
	}
	return slices.DeleteFunc(list, func(s string) bool { return s == "" })
}
