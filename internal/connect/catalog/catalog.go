// Package catalog finds the plug-ins of a Connect worker by class name, and turns the configuration of a connector into
// a Pipeline: the connector with its transforms and converters. It does no I/O.
//
// In Apache Kafka: Plugins and ConnectorConfig.
package catalog

import (
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
)

// Kind is the type of a plug-in, spelled as in the REST API.
type Kind string

// These are the kinds of plug-ins. Every converter is also a header converter.
const (
	Source    Kind = "source"
	Sink      Kind = "sink"
	Converter Kind = "converter"
	Transform Kind = "transformation"
	Predicate Kind = "predicate"
)

// KindOf returns the kind of a plug-in, or "" if it has no constructor.
func KindOf(p *connect.Plugin) Kind {
	switch {
	case p.NewSource != nil:
		return Source
	case p.NewSink != nil:
		return Sink
	case p.NewConverter != nil:
		return Converter
	case p.NewTransform != nil:
		return Transform
	case p.NewPredicate != nil:
		return Predicate
	}
	return ""
}

// Catalog lists the plug-ins of a worker. If two have the same class name, the earlier one is used.
type Catalog []connect.Plugin

// Find returns the plug-in of one of the given kinds that class names. As in Kafka, class may also be the part after
// the last dot, with or without a suffix such as Connector.
//
// Differs from Kafka: if several plug-ins have the same short name, the first one is used. Kafka rejects such a name.
// Moldau has the connectors of several vendors, so short names that work on a Java worker would otherwise fail.
func (c Catalog) Find(class string, kinds ...Kind) (*connect.Plugin, error) {
	class = strings.TrimSpace(class)
	var byShortName *connect.Plugin
	var classes []string
	for i := range c {
		p := &c[i]
		if !slices.Contains(kinds, KindOf(p)) {
			continue
		}
		if p.Class == class {
			return p, nil
		}
		if byShortName == nil && hasShortName(p, class) {
			byShortName = p
		}
		classes = append(classes, p.Class)
	}
	if byShortName != nil {
		return byShortName, nil
	}
	return nil, unknownClass(class, classes)
}

// unknownClass returns the error for a class that is either misspelled or available only in Java.
func unknownClass(class string, known []string) error {
	// Only the short names are compared, because the packages of unrelated classes are often almost equal.
	byShortName := map[string]string{}
	for _, name := range slices.Backward(known) {
		// Another vendor's class is no replacement. For example, Kafka's Filter ignores the condition of Debezium's
		// Filter, and drops all records.
		if !strings.HasPrefix(name, vendor(class)) {
			continue
		}
		outer, _, _ := strings.Cut(shortName(name), "$") // A transform may end with $Key or $Value.
		byShortName[shortName(name)] = name
		byShortName[strings.TrimSuffix(outer, "Connector")] = name
	}
	var suggestion string
	if nearest, ok := spelling.Nearest(shortName(class), sorts.SortedKeys(byShortName)); ok {
		suggestion = "Did you mean " + byShortName[nearest] + "? "
	}
	return fmt.Errorf("this worker does not have the class %q. %s'moldau connectors plugins --all' lists its classes. "+
		"If you have built this worker yourself, pass the connector's package to connectworker.Main. "+
		"Otherwise, run the connector on a Java worker, which can use the same Kafka cluster",
		class, suggestion)
}

// vendor returns at most the first two parts of a class's package, such as io.debezium.
func vendor(class string) string {
	parts := strings.SplitN(class, ".", 3)
	return strings.Join(parts[:len(parts)-1], ".")
}

func shortName(class string) string { return class[strings.LastIndex(class, ".")+1:] }

func hasShortName(p *connect.Plugin, name string) bool {
	suffix, ok := strings.CutPrefix(shortName(p.Class), name)
	return ok && name != "" && slices.Contains([]string{"", "Connector", "Converter", "Transformation"}, suffix)
}
