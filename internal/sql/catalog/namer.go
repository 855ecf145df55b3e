package catalog

import (
	"strconv"
	"strings"
)

// generatedPrefix is the prefix of the names of expressions without an alias.
const generatedPrefix = "KSQL_COL"

// Namer generates the names that ksqlDB uses for columns without an alias. The zero value is ready for use.
type Namer struct {
	reserved map[string]bool
	// next has the lowest number that may still be free for each stem.
	next map[string]int
}

// Reserve keeps a name from being generated.
func (n *Namer) Reserve(name string) {
	if n.reserved == nil {
		n.reserved, n.next = map[string]bool{}, map[string]int{}
	}
	n.reserved[name] = true
}

// ForExpression returns the first free name of KSQL_COL_0, KSQL_COL_1 and so on.
func (n *Namer) ForExpression() string { return n.Next(generatedPrefix) }

// ForField returns a name for the field of a STRUCT. A suffix such as _2 is replaced.
func (n *Namer) ForField(name string) string {
	if stem := strings.TrimRight(name, "0123456789"); stem != name && strings.HasSuffix(stem, "_") {
		return n.Next(stem[:len(stem)-1])
	}
	return n.Next(name)
}

// Next reserves and returns the first free name of STEM, STEM_1, STEM_2 and so on. STEM and STEM_0 count as the same.
func (n *Namer) Next(stem string) string {
	for number := n.next[stem]; ; number++ {
		name := stem + "_" + strconv.Itoa(number)
		if n.reserved[name] || number == 0 && n.reserved[stem] {
			continue
		}
		if number == 0 && stem != generatedPrefix {
			name = stem
		}
		n.Reserve(name)
		n.next[stem] = number + 1
		return name
	}
}
