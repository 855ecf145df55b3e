package function

import "slices"

// maxCheckedBytes limits the work of checking one constant. A longer one is checked at the first row, within the
// budget of that row.
const maxCheckedBytes = 512

// argumentCheck validates the STRING argument with an index, independently of the other arguments.
type argumentCheck struct {
	index int
	check func(string) error
}

// checking returns a variant that calls check for those of the given arguments that are constant.
func (v Variant) checking(check func(string) error, indexes ...int) Variant {
	for _, index := range indexes {
		v.checks = append(slices.Clip(v.checks), argumentCheck{index, check})
	}
	return v
}

// CheckConstant returns an error if the call would fail for every row because an argument has the given value.
//
// Differs from ksqlDB: a statement fails if it has an invalid constant as a regular expression, a date pattern, a time
// zone, a JSON path or an encoding of bytes. ksqlDB starts the query, which then writes NULL for every row.
func (c *Call) CheckConstant(index int, value any) error {
	if text, ok := value.(string); ok && len(text) <= maxCheckedBytes {
		for _, a := range c.checks {
			if a.index == index {
				return a.check(text)
			}
		}
	}
	return nil
}

// parses returns a check that passes if parse succeeds.
func parses[T any](parse func(string) (T, error)) func(string) error {
	return func(text string) error {
		_, err := parse(text)
		return err
	}
}

func checkEncoding(name string) error {
	_, err := toBytes("", name)
	return err
}
