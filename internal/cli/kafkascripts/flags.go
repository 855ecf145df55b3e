package kafkascripts

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// syntax identifies one of the two Java libraries with which Kafka's tools parse flags.
//
// Both accept "--flag value" and "--flag=value". The parser also accepts for both what only one of them allows:
// unambiguous abbreviations, and long flags with one dash. Flags of the script may follow the name of a subcommand.
type syntax int

const (
	// joptSimple ignores positional arguments, and rejects a second value for a flag that takes one.
	joptSimple syntax = iota
	// argparse (argparse4j) rejects positional arguments, and uses the last value of a flag.
	argparse
)

// flag describes a flag of a script.
type flag struct {
	// name is the name without dashes. Scripts look the flag up by this name.
	name string
	// aliases are other names: short forms, and names of earlier Kafka releases.
	aliases []string
	// arg names the flag's argument in the help. It is empty if the flag takes no argument.
	arg string
	// optionalArg means that the argument may be omitted, in which case the value is empty.
	optionalArg bool
	// repeated means that the flag may occur several times, each with its own value.
	repeated bool
	// variadic means that the flag takes all arguments up to the next flag, each as a value of its own.
	variadic bool
	// required means that the command line must have the flag.
	required bool
	// bits is 32 or 64 if the argument must be an integer of that size, and 0 otherwise.
	bits int
	// fallback is the value if the flag is absent.
	fallback string
	help     string
	// unsupported, if not empty, makes the flag an error. It is a hint that names the alternative.
	unsupported string
}

// noEffect is the help of a flag that a script ignores.
const noEffect = "Accepted for compatibility. It has no effect."

// commonFlags returns the flags of every script.
func commonFlags() []flag {
	return []flag{
		{name: "help", aliases: []string{"h"}, help: "Print this help."},
		{name: "version", help: "Print the version of Apache Kafka that this script corresponds to."},
		{name: "zookeeper", unsupported: "Kafka 4 and Moldau have no ZooKeeper: " +
			"pass the address of a broker with --bootstrap-server"},
	}
}

// options holds a parsed command line. Its methods panic if they get the name of a flag that the script lacks.
type options struct {
	// command is the subcommand, or nil.
	command *subcommand
	// positional holds the arguments that do not belong to a flag.
	positional []string

	syntax syntax
	flags  []flag
	// given holds the flags in the order of the command line.
	given []givenFlag
}

// givenFlag is one occurrence of a flag on the command line.
type givenFlag struct{ name, value string }

// parse parses the command line of a script.
func parse(s script, args []string) (options, error) {
	o := options{syntax: s.syntax, flags: slices.Concat(s.flags, commonFlags())}
	for len(args) > 0 {
		var err error
		arg := args[0]
		args = args[1:]
		switch {
		case arg == "--":
			o.positional = append(o.positional, args...)
			args = nil
		case isFlag(arg):
			args, err = o.parseFlag(arg, args)
		case len(s.commands) > 0 && o.command == nil:
			err = o.selectCommand(s.commands, arg)
		default:
			o.positional = append(o.positional, arg)
		}
		if err != nil {
			return o, err
		}
	}
	if s.syntax == argparse && len(o.positional) > 0 {
		return o, usagef("unrecognized arguments: '%s'", strings.Join(o.positional, " "))
	}
	return o, nil
}

// isFlag reports whether arg is a flag and not a value. Negative numbers are values.
func isFlag(arg string) bool {
	return len(arg) > 1 && arg[0] == '-' && (arg[1] < '0' || arg[1] > '9')
}

// parseFlag parses the flag arg, takes its arguments from rest, and returns the remainder of rest.
func (o *options) parseFlag(arg string, rest []string) ([]string, error) {
	name, value, hasValue := strings.Cut(strings.TrimPrefix(arg[1:], "-"), "=")
	f, err := o.resolve(name)
	switch {
	case err != nil:
		return nil, err
	case f.unsupported != "":
		return nil, cmdline.WithHint(fmt.Errorf("%s is not a supported option", name), "%s", f.unsupported)
	case f.arg == "" && hasValue && o.syntax == argparse:
		return nil, usagef("argument --%s: ignored explicit argument '%s'", f.name, value)
	case f.arg == "", hasValue:
		// JOpt Simple ignores a value for a flag that takes none.
	case len(rest) > 0 && (!isFlag(rest[0]) || o.syntax == joptSimple && !f.optionalArg):
		// Only JOpt Simple takes the next flag for a missing value.
		value = rest[0]
		rest = rest[1:]
	case !f.optionalArg:
		return nil, usagef("Option %s requires an argument", f.name)
	}
	if err := o.add(f, value); err != nil {
		return nil, err
	}
	for ; f.variadic && len(rest) > 0 && !isFlag(rest[0]); rest = rest[1:] {
		o.given = append(o.given, givenFlag{f.name, rest[0]})
	}
	return rest, nil
}

// resolve returns the flag that has the given name or alias, or the only supported flag that starts with name.
func (o *options) resolve(name string) (flag, error) {
	var supported, matches []string
	for _, f := range o.flags {
		if f.name == name || slices.Contains(f.aliases, name) {
			return f, nil
		}
		if f.unsupported != "" {
			continue
		}
		supported = append(supported, f.name)
		if name != "" && strings.HasPrefix(f.name, name) && !slices.Contains(matches, f.name) {
			matches = append(matches, f.name)
		}
	}
	if len(matches) == 1 {
		return o.lookup(matches[0]), nil
	}
	err := usagef("%s is not a recognized option", name)
	if len(matches) > 1 {
		return flag{}, cmdline.WithHint(err, "it could mean --%s", strings.Join(matches, " or --"))
	}
	if near, ok := spelling.Nearest(name, supported); ok {
		return flag{}, cmdline.WithHint(err, "did you mean --%s?", near)
	}
	return flag{}, err
}

func (o *options) add(f flag, value string) error {
	if f.bits != 0 && (value != "" || !f.optionalArg) {
		if _, err := strconv.ParseInt(value, 10, f.bits); err != nil {
			return usagef("Cannot parse argument '%s' of option %s", value, f.name)
		}
	}
	single := f.arg != "" && !f.repeated
	if single && o.syntax == joptSimple && o.has(f.name) {
		return usagef("Found multiple arguments for option %s, but you asked for only one", f.name)
	}
	o.given = append(o.given, givenFlag{f.name, value})
	return nil
}

// selectCommand selects the subcommand that has the given name, or the only one that starts with name.
func (o *options) selectCommand(commands []subcommand, name string) error {
	var names []string
	var matches []*subcommand
	for i, c := range commands {
		if c.name == name {
			matches = []*subcommand{&commands[i]}
			break
		}
		names = append(names, c.name)
		if strings.HasPrefix(c.name, name) {
			matches = append(matches, &commands[i])
		}
	}
	if len(matches) != 1 {
		return usagef("invalid choice: '%s' (choose from '%s')", name, strings.Join(names, "', '"))
	}
	o.command = matches[0]
	o.flags = slices.Concat(o.command.flags, o.flags)
	return nil
}

func (o *options) checkRequired() error {
	for _, f := range o.flags {
		if f.required && !o.has(f.name) {
			return o.require(f.name)
		}
	}
	return nil
}

// lookup returns the flag with the given name.
func (o *options) lookup(name string) flag {
	i := slices.IndexFunc(o.flags, func(f flag) bool { return f.name == name })
	invariant.Assert(i >= 0, "the script has no flag --%s", name)
	return o.flags[i]
}

// accepts reports whether the script has a flag with the given name.
func (o *options) accepts(name string) bool {
	return slices.ContainsFunc(o.flags, func(f flag) bool { return f.name == name })
}

// has reports whether the command line has the flag.
func (o *options) has(name string) bool { return len(o.values(name)) > 0 }

// count returns how many of the flags the command line has.
func (o *options) count(names ...string) int {
	n := 0
	for _, name := range names {
		if o.has(name) {
			n++
		}
	}
	return n
}

// values returns the value of each occurrence of the flag.
func (o *options) values(name string) []string {
	o.lookup(name) // Panic if the name is misspelled.
	var values []string
	for _, g := range o.given {
		if g.name == name {
			values = append(values, g.value)
		}
	}
	return values
}

// value returns the last value of the flag, or its fallback.
func (o *options) value(name string) string {
	if values := o.values(name); len(values) > 0 {
		return values[len(values)-1]
	}
	return o.lookup(name).fallback
}

// int64 returns the value of an integer flag, or 0 if it has none. The parser has already checked the value.
func (o *options) int64(name string) int64 {
	n, _ := strconv.ParseInt(o.value(name), 10, 64)
	return n
}

// int32 is like int64 for a flag with 32 bits.
func (o *options) int32(name string) int32 { return int32(o.int64(name)) }

// keyValues returns the values of a flag that takes key=value pairs. A pair without "=" has an empty value.
func (o *options) keyValues(name string) map[string]string {
	pairs := map[string]string{}
	for _, pair := range o.values(name) {
		key, value, _ := strings.Cut(pair, "=")
		pairs[key] = value
	}
	return pairs
}

// require returns an error if one of the flags is missing.
func (o *options) require(names ...string) error {
	for _, name := range names {
		switch {
		case o.has(name):
		case o.syntax == argparse:
			return usagef("argument --%s is required", name)
		default:
			return usagef("Missing required argument \"[%s]\"", name)
		}
	}
	return nil
}

// exclude returns an error if the command line has the flag name together with one of the others.
func (o *options) exclude(name string, others ...string) error {
	for _, other := range others {
		if o.has(name) && o.has(other) {
			return usagef("Option \"[%s]\" can't be used with option \"[%s]\"", name, other)
		}
	}
	return nil
}

// usage returns the help of a script, or of its subcommand if command is not nil.
func usage(s script, command *subcommand) string {
	var b strings.Builder
	flags := s.flags
	if command != nil {
		flags = slices.Concat(command.flags, flags)
		fmt.Fprintf(&b, "usage: %s %s [options]\n\n%s\n", s.name, command.name, command.summary)
	} else {
		fmt.Fprintf(&b, "usage: %s [options]\n\n%s\n", s.name, s.summary)
	}
	if command == nil && len(s.commands) > 0 {
		b.WriteString("\nSubcommands:\n")
		for _, c := range s.commands {
			fmt.Fprintf(&b, "  %s\n      %s\n", c.name, c.summary)
		}
	}
	b.WriteString("\nOptions:\n")
	for _, f := range slices.Concat(flags, commonFlags()) {
		if f.unsupported == "" {
			b.WriteString(f.usage())
		}
	}
	fmt.Fprintf(&b, "\nThis is Moldau's implementation of the script. See also '%s --help'.\n", s.equivalent)
	return b.String()
}

// usage returns the lines that describe f in the help.
func (f flag) usage() string {
	heading := "--" + f.name
	for _, alias := range f.aliases {
		if len(alias) == 1 {
			heading += ", -" + alias
		} else {
			heading += ", --" + alias
		}
	}
	switch {
	case f.optionalArg:
		heading += " [" + f.arg + "]"
	case f.variadic:
		heading += " <" + f.arg + ">..."
	case f.arg != "":
		heading += " <" + f.arg + ">"
	}
	help := f.help
	if f.required {
		help += " Required."
	}
	if f.fallback != "" {
		help += " The default is " + f.fallback + "."
	}
	return "  " + heading + "\n      " + help + "\n"
}
