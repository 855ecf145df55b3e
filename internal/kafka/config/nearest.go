package config

import "moldau.dev/moldau/internal/base/spelling"

// Nearest returns the non-internal key with the smallest edit distance to a misspelled name. It returns false if no key
// is close enough.
func (d *Def) Nearest(name string) (string, bool) {
	var names []string
	for _, k := range d.keys {
		if !k.Internal {
			names = append(names, k.Name)
		}
	}
	return spelling.Nearest(name, names)
}
