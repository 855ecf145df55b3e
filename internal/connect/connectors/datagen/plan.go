package datagen

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/avrodata"
	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/values"
)

// generator returns a new value.
type generator func(*rand.Rand) any

// maxRecordSize limits plan.maxSize.
const maxRecordSize = 16 << 20

// plan generates the values of one schema.
type plan struct {
	schema   *connect.Schema
	generate generator
	// maxSize is roughly the size of the largest possible value in bytes.
	maxSize int64
	// positions holds the number of values that each iteration has produced.
	positions []*int64
}

func newPlan(s *connect.Schema, t *schema.AvroType) (_ *plan, err error) {
	p := &plan{schema: s}
	p.generate, err = p.compile(s, t, 1)
	return p, err
}

// skip moves the iterations to where they are after count records.
func (p *plan) skip(count int64) {
	for _, position := range p.positions {
		*position = count
	}
}

// reserve accounts for copies of a value with the given size. It returns their product.
func (p *plan) reserve(copies, size int64) (int64, error) {
	total := min(copies, maxRecordSize+1) * min(size, maxRecordSize+1)
	p.maxSize += total
	if p.maxSize > maxRecordSize {
		return 0, errors.New("a record could be larger than 16 MiB. Reduce the lengths in arg.properties")
	}
	return total, nil
}

// compile returns the generator for an Avro type and its Connect schema. A record has at most copies of its values.
func (p *plan) compile(s *connect.Schema, t *schema.AvroType, copies int64) (generator, error) {
	args, _ := jsontree.Parse([]byte(t.AttributeJSON("arg.properties"))) // It is nil if there are none.
	if _, err := p.reserve(copies, 8); err != nil {
		return nil, err
	}
	if args.Get("options") == nil && args.Get("iteration") == nil {
		switch t.Kind {
		case "record":
			return p.record(s, t, copies)
		case "union":
			return p.union(s, t, copies)
		case "array", "map":
			return p.container(s, t, args, copies)
		case "enum":
			return pick(t.Symbols)
		case "fixed":
			_, err := p.reserve(copies, int64(t.Size))
			return func(r *rand.Rand) any { return randomBytes(r, t.Size) }, err
		}
	}
	return p.leaf(s, args, copies)
}

// leaf returns a generator that depends only on the Connect schema and on arg.properties.
func (p *plan) leaf(s *connect.Schema, args jsontree.Node, copies int64) (generator, error) {
	switch {
	case args.Get("options") != nil:
		return options(s, args.Get("options"))
	case args.Get("iteration") != nil:
		return p.iteration(s, args)
	case s.Type == connect.TypeBoolean:
		odds := number(args.Get("odds"), 0.5)
		return func(r *rand.Rand) any { return r.Float64() < odds }, nil
	case s.Type == connect.TypeString:
		return p.text(args, copies)
	case s.Name == connect.DecimalName:
		return decimal(s, args.Get("range"))
	case s.Type == connect.TypeBytes:
		length, _, err := p.length(args, copies)
		return func(r *rand.Rand) any { return randomBytes(r, length(r)) }, err
	case s.Type <= connect.TypeInt64:
		return integer(s, args.Get("range"))
	}
	low, high := number(args.Get("range").Get("min"), 0), number(args.Get("range").Get("max"), 1)
	return func(r *rand.Rand) any {
		return values.FromFloat64(s.Type, low+r.Float64()*(high-low))
	}, checkRange(low, high)
}

func (p *plan) record(s *connect.Schema, t *schema.AvroType, copies int64) (_ generator, err error) {
	fields := make([]generator, len(t.Fields))
	for i, field := range t.Fields {
		if fields[i], err = p.compile(s.Fields[i].Schema, field.Type, copies); err != nil {
			return nil, row.InField(field.Name, err)
		}
	}
	return func(r *rand.Rand) any {
		result := connect.NewStruct(s)
		for i, generate := range fields {
			result.Values[i] = generate(r)
		}
		return result
	}, nil
}

// union chooses each branch with the same probability.
func (p *plan) union(s *connect.Schema, t *schema.AvroType, copies int64) (generator, error) {
	others := slices.DeleteFunc(slices.Clone(t.Parts), func(b *schema.AvroType) bool { return b.Kind == "null" })
	if len(others) == 0 {
		return nil, errors.New("the union has no branch other than null")
	}
	branches := make([]generator, len(others))
	for i, branch := range others {
		branchSchema := s
		if len(others) > 1 {
			branchSchema = s.Fields[i].Schema
		}
		var err error
		if branches[i], err = p.compile(branchSchema, branch, copies); err != nil {
			return nil, err
		}
	}
	return func(r *rand.Rand) any {
		i := r.IntN(len(t.Parts))
		switch {
		case i == len(branches):
			return nil
		case len(branches) == 1:
			return branches[0](r)
		}
		union := connect.NewStruct(s)
		union.Values[i] = branches[i](r)
		return union
	}, nil
}

func (p *plan) container(s *connect.Schema, t *schema.AvroType, args jsontree.Node, copies int64) (generator, error) {
	length, copies, err := p.length(args, copies)
	if err != nil {
		return nil, err
	}
	if t.Kind == "array" && s.Type == connect.TypeMap {
		return nil, errors.New("a map whose keys are not strings cannot be generated")
	}
	element, err := p.compile(s.Elem, t.Parts[0], copies)
	if err != nil || t.Kind == "array" {
		return func(r *rand.Rand) any {
			elements := make([]any, length(r))
			for i := range elements {
				elements[i] = element(r)
			}
			return elements
		}, err
	}
	key, err := p.leaf(s.Key, args.Get("keys"), copies)
	return func(r *rand.Rand) any {
		entries := map[string]any{}
		for range length(r) {
			entries[key(r).(string)] = element(r)
		}
		return entries
	}, err
}

// length returns a function that chooses a length, and the maximum number of elements in a record.
func (p *plan) length(args jsontree.Node, copies int64) (func(*rand.Rand) int, int64, error) {
	low, high := lengthBounds(args.Get("length"))
	if low < 0 || low >= high {
		return nil, 0, errors.New("length must be a number that is not negative, or have a min below its max")
	}
	elements, err := p.reserve(copies, high)
	return func(r *rand.Rand) int { return int(low + r.Int64N(high-low)) }, elements, err
}

// lengthBounds returns the lowest length, and the length after the highest.
func lengthBounds(length jsontree.Node) (low, high int64) {
	if exact, ok := length.Int(); ok {
		return exact, exact + 1
	}
	if length == nil {
		return 8, 16
	}
	low = whole(length.Get("min"), 0)
	return low, whole(length.Get("max"), low+16)
}

func number(node jsontree.Node, fallback float64) float64 {
	if !node.IsNumber() {
		return fallback
	}
	return node.Float(64)
}

func whole(node jsontree.Node, fallback int64) int64 {
	if n, ok := node.Int(); ok {
		return n
	}
	return fallback
}

func checkRange[T int64 | float64](low, high T) error {
	if low >= high {
		return errors.New("the min of a range must be below its max")
	}
	return nil
}

func pick[T any](choices []T) (generator, error) {
	if len(choices) == 0 {
		return nil, errors.New("there are no values to choose from")
	}
	return func(r *rand.Rand) any { return choices[r.IntN(len(choices))] }, nil
}

func options(s *connect.Schema, list jsontree.Node) (generator, error) {
	if list.Kind() != jsontree.Array {
		return nil, errors.New("options must be an array. Reading them from a file is not supported")
	}
	var choices []any
	for option := range list.Elements() {
		value := avrodata.FromJSON(s, option)
		if value == nil || s.Validate(value) != nil {
			return nil, fmt.Errorf("option %d is not a value of the type %s", len(choices), s.Type)
		}
		choices = append(choices, value)
	}
	return pick(choices)
}

// integerBounds returns the lowest and the highest value of a schema.
func integerBounds(s *connect.Schema) (low, high int64) {
	if s.Name == connect.TimeName {
		return 0, values.MillisPerDay
	}
	high = math.MaxInt64 >> (64 - 8<<(s.Type-connect.TypeInt8))
	return -high - 1, high
}

func integer(s *connect.Schema, bounds jsontree.Node) (generator, error) {
	low, high := integerBounds(s)
	low, high = whole(bounds.Get("min"), low), whole(bounds.Get("max"), high)
	return func(r *rand.Rand) any {
		return values.FromInt64(s.Type, low+int64(r.Uint64N(uint64(high-low))))
	}, checkRange(low, high)
}

// decimal returns numbers that fit the precision, and have at most 18 digits.
func decimal(s *connect.Schema, bounds jsontree.Node) (generator, error) {
	digits, _ := jsontree.Parse([]byte(s.Parameter(avrodata.PrecisionParameter)))
	limit, factor := math.Pow10(int(min(whole(digits, 18), 18))), math.Pow10(s.Scale())
	unscaled := func(name string, fallback float64) int64 {
		return int64(min(max(math.Round(number(bounds.Get(name), fallback)*factor), 1-limit), limit))
	}
	low, high := unscaled("min", 0), unscaled("max", math.Inf(1))
	return func(r *rand.Rand) any {
		return connect.DecimalBytes(big.NewInt(low + r.Int64N(high-low)))
	}, checkRange(low, high)
}

func randomBytes(r *rand.Rand, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}
