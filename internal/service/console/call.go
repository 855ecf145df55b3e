package console

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
)

// call is one request to an operation. Its methods parse query parameters. They store the first parse error in err,
// which a handler must check before it uses the values.
type call struct {
	id    *service.Identity
	admin *admin.Client
	// args holds the values of the parameter arg. Their number is within the limits of the operation.
	args  []string
	query url.Values
	// input is the field "input" of the request body.
	input string
	// dryRun indicates that the handler must not change the cluster. It can be true only for an operation that lists
	// the parameter dry-run.
	dryRun bool
	// masked indicates that record fields are masked for the user, so the result must not contain record contents.
	masked bool
	// hasMask reports whether fields in a part of a topic's records, "key" or "value", are masked for the user.
	hasMask func(topic, part string) bool

	err error
}

// checkParams rejects query parameters that the operation does not list, and too many arguments.
func (op *Operation) checkParams(query url.Values) error {
	if len(query["arg"]) > maxArgs {
		return service.Errorf(http.StatusBadRequest, "The console takes up to %d arguments: send fewer at once",
			maxArgs)
	}
	for _, name := range sorts.SortedKeys(query) {
		for _, value := range query[name] {
			listed := slices.Contains(op.params, name) || slices.Contains(op.params, name+"="+value)
			if name != "arg" && (!listed || strings.Contains(name, "=")) {
				return service.Errorf(http.StatusBadRequest,
					"The console does not take --%s=%s here, only %q: run the command in a shell",
					name, value, op.params)
			}
		}
	}
	return nil
}

// checkArgs returns an error if the operation is given too few or too many arguments.
func (op *Operation) checkArgs(name string, args []string) error {
	switch n := len(args); {
	case n < op.minArgs:
		return invalidf("%s needs at least %s, and got %d", name, human.Count(op.minArgs, "argument"), n)
	case n > op.maxArgs:
		return invalidf("%s takes at most %s, and got %d", name, human.Count(op.maxArgs, "argument"), n)
	default:
		return nil
	}
}

// invalidf returns the error for parameters that are allowed but have invalid values.
func invalidf(format string, args ...any) error {
	return service.Errorf(http.StatusUnprocessableEntity, format, args...)
}

// failf records a parse error, unless there is an earlier one.
func (c *call) failf(format string, args ...any) {
	if c.err == nil {
		c.err = invalidf(format, args...)
	}
}

// selection returns an admin.Selection of the resources whose names equal the request's arg parameters.
func (c *call) selection() admin.Selection { return admin.Selection{Names: c.args} }

// optionalArg returns the argument at index i, or nil if it is not given.
func (c *call) optionalArg(i int) *string {
	if i >= len(c.args) {
		return nil
	}
	return &c.args[i]
}

// text returns the value of a parameter, or "" if it is absent. As with a repeated flag, the last value wins.
func (c *call) text(name string) string {
	values := c.query[name]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

// list returns the values of a parameter that may be repeated or comma-separated. It returns nil if it is absent.
func (c *call) list(name string) []string {
	var items []string
	for _, value := range c.query[name] {
		items = append(items, strings.Split(value, ",")...)
	}
	return items
}

// bool returns the value of a boolean parameter, or false if it is absent.
func (c *call) bool(name string) bool {
	if !c.query.Has(name) {
		return false
	}
	value, err := strconv.ParseBool(c.text(name))
	if err != nil {
		c.failf("--%s %s: want true or false", name, c.text(name))
	}
	return value
}

// int returns the value of an integer parameter with the given bit size, or fallback if it is absent.
func (c *call) int(name string, bitSize int, fallback int64) int64 {
	if !c.query.Has(name) {
		return fallback
	}
	return c.parseInt(name, c.text(name), bitSize)
}

func (c *call) parseInt(name, text string, bitSize int) int64 {
	n, err := strconv.ParseInt(text, 0, bitSize) // Base 0 allows prefixes such as 0x, as the CLI's flags do.
	if err != nil {
		c.failf("--%s %s: want a whole number of at most %d bits", name, text, bitSize)
	}
	return n
}
