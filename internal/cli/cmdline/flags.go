package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file has helpers with which a command declares invalid flag combinations, so that a flag is never silently
// ignored. The checks run after the flags are parsed and before the command runs, and fail with a usage error.
//
// Redundant flags are accepted, such as --yes for a command that does not prompt. Adding --dry-run to a valid command
// line also keeps it valid.

// Check adds a validation function to cmd, which returns a usage error if the flags and arguments conflict. The
// function that was added last runs first.
func Check(cmd *cobra.Command, rule func(args []string) error) {
	next := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if err := rule(args); err != nil || next == nil {
			return err
		}
		return next(cmd, args)
	}
}

// Given returns the flags among names that the user set on the command line, each in the form --name. It omits Boolean
// flags that are set to false.
func Given(cmd *cobra.Command, names ...string) (given []string) {
	for _, name := range names {
		if f := cmd.Flag(name); f.Changed && (f.Value.Type() != "bool" || f.Value.String() == "true") {
			given = append(given, "--"+name)
		}
	}
	return given
}

// OneOf makes cmd require exactly one of the named flags.
func OneOf(cmd *cobra.Command, names ...string) {
	// Tell cobra that exactly one of the flags is required, so that shell completion offers them until one is given.
	cmd.MarkFlagsOneRequired(names...)
	cmd.MarkFlagsMutuallyExclusive(names...)
	Check(cmd, func([]string) error {
		switch given, last := Given(cmd, names...), len(names)-1; {
		case len(given) == 0:
			err := Usagef("want one of --%s or --%s", strings.Join(names[:last], ", --"), names[last])
			return WithHint(err, "'%s --help' explains them", cmd.CommandPath())
		case len(given) > 1:
			return Usagef("%s exclude each other", strings.Join(given, " and "))
		}
		return nil
	})
}

// Excludes makes the named flag mutually exclusive with each of the flags in others.
func Excludes(cmd *cobra.Command, name string, others ...string) {
	Check(cmd, func([]string) error {
		if given := Given(cmd, others...); len(given) > 0 && len(Given(cmd, name)) > 0 {
			return Usagef("--%s and %s exclude each other", name, given[0])
		}
		return nil
	})
}

// OnlyIf makes cmd reject the named flags unless applies(args) returns true. The error message is "FLAG has no effect "
// followed by condition, as in "--delimiter has no effect without -i lines".
func OnlyIf(cmd *cobra.Command, applies func(args []string) bool, condition string, names ...string) {
	Check(cmd, func(args []string) error {
		if given := Given(cmd, names...); len(given) > 0 && !applies(args) {
			return Usagef("%s has no effect %s", given[0], condition)
		}
		return nil
	})
}

// OnlyWith makes cmd reject the named flags unless the flag required is given too.
func OnlyWith(cmd *cobra.Command, required string, names ...string) {
	OnlyIf(cmd, func([]string) bool { return len(Given(cmd, required)) > 0 }, "without --"+required, names...)
}

// mayBeEmpty is the annotation for flags that accept an empty value.
const mayBeEmpty = "moldau_may_be_empty"

// AllowEmpty exempts the named flags from RejectEmpty, because the empty string is a meaningful value for them.
func AllowEmpty(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		_ = flags.SetAnnotation(name, mayBeEmpty, nil) // SetAnnotation fails only for an unknown flag.
	}
}

// RejectEmpty makes cmd and all its descendants reject flags with an empty value. Such a value usually comes from an
// unset shell variable. Treating it as an absent flag would send -b "$PROD" to the default cluster, and would make
// 'acls remove alice --host "$HOST"' remove the ACLs of all hosts.
func RejectEmpty(cmd *cobra.Command) {
	Check(cmd, func([]string) (err error) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, allowed := f.Annotations[mayBeEmpty]; f.Changed && !allowed && isEmpty(f) {
				err = WithHint(Usagef("--%s has an empty value", f.Name), "give it a value, or leave the flag out")
			}
		})
		return err
	})
	for _, child := range cmd.Commands() {
		RejectEmpty(child)
	}
}

// isEmpty reports whether a flag's value is the empty string, an empty list, or a list that contains the empty string.
// A list of bootstrap servers needs only one address, because scripts often build it with a trailing comma.
func isEmpty(f *pflag.Flag) bool {
	list, isList := f.Value.(pflag.SliceValue)
	switch {
	case !isList:
		return f.Value.Type() == "string" && f.Value.String() == ""
	case f.Name == "brokers":
		return cleanList(strings.Join(list.GetSlice(), ",")) == ""
	}
	return len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
}

// AddIndependent adds a subcommand that does not inherit the persistent flags of parent. Cobra has no option for this,
// so the function moves those flags from parent to its existing subcommands.
func AddIndependent(parent, child *cobra.Command) {
	for _, sibling := range parent.Commands() {
		sibling.PersistentFlags().AddFlagSet(parent.PersistentFlags())
		sibling.PersistentPreRunE = parent.PersistentPreRunE
	}
	parent.ResetFlags()
	parent.PersistentPreRunE = nil
	parent.AddCommand(child)
}
