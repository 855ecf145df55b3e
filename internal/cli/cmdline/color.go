package cmdline

// color is an ANSI SGR code. Each color has the same meaning in all commands.
type color string

const (
	bold   color = "1"
	faint  color = "2"
	red    color = "31"
	green  color = "32"
	yellow color = "33"
	cyan   color = "36"
)

func paint(on bool, c color, s string) string {
	if !on || s == "" {
		return s
	}
	return "\x1b[" + string(c) + "m" + s + "\x1b[0m"
}

func (e *Env) paintErr(c color, s string) string { return paint(e.ErrColored(), c, s) }

// Bold returns s in bold, for emphasis. Like the other color methods, it returns s unchanged if colors are disabled for
// standard output.
func (e *Env) Bold(s string) string { return paint(e.Colored(), bold, s) }

// Faint returns s dimmed, for less important text.
func (e *Env) Faint(s string) string { return paint(e.Colored(), faint, s) }

// Good returns s in green, for a healthy state.
func (e *Env) Good(s string) string { return paint(e.Colored(), green, s) }

// Warn returns s in yellow, for a state that needs attention.
func (e *Env) Warn(s string) string { return paint(e.Colored(), yellow, s) }

// Bad returns s in red, for an error.
func (e *Env) Bad(s string) string { return paint(e.Colored(), red, s) }

// Key returns s in cyan, for a name or key.
func (e *Env) Key(s string) string { return paint(e.Colored(), cyan, s) }
