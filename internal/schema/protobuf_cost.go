package schema

import (
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// linkCost limits the work of linking a Protobuf schema with all its imports.
//
// The protocompile library is written for trusted files. It cannot be cancelled, and it searches lists linearly, so 2
// MiB of input can keep it busy for minutes. linkCost counts that work in two ways. The cost of searches within a file
// can be computed from its declarations, so chargeFile adds it before linking. Searches through imports usually end
// early, so meteredFile counts them as they happen.
type linkCost struct {
	// steps measures the work of the Protobuf linker as the number of elements that its linear searches visit. One step
	// takes a few nanoseconds.
	steps int64
	// longestList is the largest number of fields, enum values or extension ranges in any Protobuf type seen so far. It
	// is the worst-case length of one linear search by the linker.
	longestList int64
	// optionTypes contains the message types that can occur in the value of an option. longestOptionList is the largest
	// number of fields or enum values in any type that can occur there.
	optionTypes       map[protoreflect.FullName]bool
	longestOptionList int64
	// columns is the sum of the column positions, in bytes, of all punctuation tokens seen so far.
	columns int64
	// done is true once linking has finished. From then on, symbol lookups no longer update the field steps, because
	// the linked files are shared between goroutines.
	done bool
}

const (
	// maxLinkSteps limits the searches of the linker to one or two seconds.
	maxLinkSteps = 200_000_000
	// maxColumns limits the sum of the column numbers of all punctuation tokens in a .proto file. Above the limit,
	// prepareText splits long lines, because the Protobuf parser is slow to compute source positions in them.
	maxColumns = 100_000_000
	// nameSteps is the estimated work, in linker steps, of building one Protobuf name and comparing it.
	nameSteps = 32
	// nameByteSteps is the cost, in linker steps, of one byte of a fully qualified name. Counting it toward
	// maxLinkSteps limits the memory of the linked files and the size of the normalized schema, which uses only fully
	// qualified names.
	nameByteSteps = 16
	// optionByteSteps is the cost, in linker steps, of copying one byte of a Protobuf option. Counting it toward
	// maxLinkSteps limits the memory of the copies.
	optionByteSteps = 256
)

var errLinkCost = fmt.Errorf("%w: linking it takes more than %d steps: import fewer files, or split its largest types",
	ErrTooLarge, maxLinkSteps)

func (c *linkCost) spend(steps int64) error {
	c.steps += steps
	if c.steps > maxLinkSteps {
		return errLinkCost
	}
	return nil
}

// prepareText returns the text to pass to the parser, or an error if the text has too many punctuation tokens or nests
// too deeply. The parser allocates hundreds of bytes for each token, and thousands for each open bracket.
//
// The parser also scans the line up to each comment, import and reserved name to find its column. That becomes
// expensive for lines of tens of KiB. In that case, prepareText breaks the line after each list item, statement and
// comment. Errors after that point have higher line numbers than in the original.
func (c *linkCost) prepareText(text string) (string, error) {
	var prepared strings.Builder
	for depth, tokens, column := 0, 0, 0; depth <= maxDepth && tokens <= maxNodes; tokens++ {
		i := strings.IndexAny(text, `{}[]<>;,."'/`)
		if i < 0 {
			return prepared.String() + text, nil
		}
		token, rest := text[i], skipToken(text[i:])
		switch token {
		case '{', '[', '<':
			depth++
		case '}', ']', '>':
			depth = max(0, depth-1)
		}
		passed := text[:len(text)-len(rest)]
		if end := strings.LastIndexByte(passed, '\n'); end >= 0 {
			column = -end
		}
		column += len(passed)
		prepared.WriteString(passed)
		c.columns += int64(column)
		if c.columns > maxColumns && (token == ';' || token == ',' || token == '/') {
			prepared.WriteByte('\n')
			column = 0
		}
		text = rest
	}
	return "", fmt.Errorf("%w: the limits are %d levels of brackets and %d punctuation tokens",
		ErrTooLarge, maxDepth, maxNodes)
}

// skipToken returns the text after its leading punctuation character, string literal or comment.
func skipToken(text string) (rest string) {
	switch token := text[0]; {
	case strings.HasPrefix(text, "/*"):
		_, rest, _ = strings.Cut(text[2:], "*/")
	case strings.HasPrefix(text, "//"):
		_, rest, _ = strings.Cut(text, "\n")
	case token == '"' || token == '\'':
		i := 1
		for ; i < len(text) && text[i] != token; i++ {
			if text[i] == '\\' {
				i++
			}
		}
		rest = text[min(i+1, len(text)):]
	default:
		rest = text[1:]
	}
	return rest
}

// chargeSource rejects Protobuf declarations that are too expensive to convert to descriptors. There are two cases:
//   - The parser copies the options of an extensions statement to each of its ranges. The copies count toward
//     maxLinkSteps.
//   - Duplicate field names are rejected early. Otherwise the parser would spend cubic time generating unique names for
//     the synthetic oneofs of optional fields.
func (c *linkCost) chargeSource(e *element) error {
	if len(e.spans) > 1 {
		if err := c.spend(optionByteSteps * int64(len(e.spans)-1) * int64(len(optionLines(e)))); err != nil {
			return err
		}
	}
	seen := map[string]bool{}
	for _, child := range e.children {
		if child.keyword == "field" || child.keyword == "group" {
			if seen[child.name] {
				return fmt.Errorf("%s %.200s has %.200s twice: rename one", e.keyword, e.name, child.name)
			}
			seen[child.name] = true
		}
		if err := c.chargeSource(child); err != nil {
			return err
		}
	}
	return nil
}

// chargeFile adds the estimated cost of linking a Protobuf file to c.steps, before the file is linked. It also returns
// an error if a fully qualified name is longer than maxName.
func (c *linkCost) chargeFile(file *descriptorpb.FileDescriptorProto) error {
	longest, total := declaredNameSizes(file.ProtoReflect(), len(file.GetPackage()))
	for _, name := range append(referencedNames(file), file.Dependency...) {
		longest = max(longest, len(strings.TrimPrefix(name, ".")))
	}
	if longest > maxName {
		return fmt.Errorf("a full name has %d bytes, but the limit is %d", longest, maxName)
	}
	steps, searches := nameByteSteps*total, 0
	visit(file, func(m proto.Message) {
		switch m := m.(type) {
		case *descriptorpb.DescriptorProto:
			c.longestList = max(c.longestList, int64(len(m.Field)), int64(len(m.ExtensionRange)))
			steps += int64(len(m.Field)) * int64(len(m.OneofDecl)+nameSteps*countMapsAndGroups(m))
		case *descriptorpb.EnumDescriptorProto:
			c.longestList = max(c.longestList, int64(len(m.Value)))
		case *descriptorpb.FieldDescriptorProto:
			if m.Extendee != nil || m.DefaultValue != nil {
				searches++
			}
		}
	})
	return c.spend(steps + int64(searches)*c.longestList)
}

// chargeLinked adds two costs of a linked Protobuf file to the count of linker steps: building its fully qualified
// names, and interpreting its options. Each name in an option costs one linear search through the fields or enum values
// of the option's type.
func (c *linkCost) chargeLinked(linked linker.Result) error {
	// Ignore the error, because walking the descriptors fails only if the callback does.
	_ = walk.Descriptors(linked, func(d protoreflect.Descriptor) error {
		if f, ok := d.(protoreflect.FieldDescriptor); ok && f.IsExtension() {
			c.addOptionType(f)
		} else if ok && isOptionsMessage(f.ContainingMessage().FullName()) {
			c.longestOptionList = max(c.longestOptionList, int64(f.ContainingMessage().Fields().Len()))
			c.addOptionType(f)
		}
		return nil
	})
	var steps, searches int64
	file := linked.FileDescriptorProto()
	for _, name := range referencedNames(file) {
		steps += nameByteSteps * int64(len(name))
	}
	visit(file, func(o *descriptorpb.UninterpretedOption) {
		searches += int64(len(o.Name) + len(o.GetAggregateValue())/4)
	})
	if c.optionTypes["google.protobuf.Any"] {
		// A google.protobuf.Any in an option can hold any message type, so estimate the linker's work from the type
		// with the most fields.
		return c.spend(steps + searches*c.longestList)
	}
	return c.spend(steps + searches*c.longestOptionList)
}

// isOptionsMessage reports whether name is one of the option messages of descriptor.proto, such as
// google.protobuf.FieldOptions.
func isOptionsMessage(name protoreflect.FullName) bool {
	return name.Parent() == "google.protobuf" &&
		(strings.HasSuffix(string(name), "Options") || name.Name() == "FeatureSet")
}

// addOptionType adds the type of a field, and the types that it contains, to optionTypes.
func (c *linkCost) addOptionType(f protoreflect.FieldDescriptor) {
	if enum := f.Enum(); enum != nil {
		c.longestOptionList = max(c.longestOptionList, int64(enum.Values().Len()))
	} else if message := f.Message(); message != nil && !c.optionTypes[message.FullName()] {
		c.optionTypes[message.FullName()] = true
		c.longestOptionList = max(c.longestOptionList, int64(message.Fields().Len()))
		for _, inner := range listOf(message.Fields()) {
			c.addOptionType(inner)
		}
	}
}

// countMapsAndGroups counts the map and group fields of a Protobuf message. Each costs the linker a linear search
// through the nested messages.
func countMapsAndGroups(m *descriptorpb.DescriptorProto) (n int) {
	for _, nested := range m.NestedType {
		if nested.GetOptions().GetMapEntry() {
			n++
		}
	}
	for _, f := range m.Field {
		if f.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP {
			n++
		}
	}
	return n
}

// declaredNameSizes returns the maximum and the total length in bytes of the fully qualified names declared in the
// descriptor m. scope is the length of m's own fully qualified name.
func declaredNameSizes(m protoreflect.Message, scope int) (longest int, total int64) {
	longest = scope
	for _, part := range childMessages(m) {
		if named, ok := part.Interface().(interface{ GetName() string }); ok {
			size := scope + 1 + len(named.GetName())
			innerLongest, innerTotal := declaredNameSizes(part, size)
			longest, total = max(longest, innerLongest), total+int64(size)+innerTotal
		}
	}
	return longest, total
}

// referencedNames returns the names of the types and options that a file uses. After linking they are full names.
func referencedNames(file *descriptorpb.FileDescriptorProto) (names []string) {
	visit(file, func(m proto.Message) {
		switch m := m.(type) {
		case *descriptorpb.FieldDescriptorProto:
			names = append(names, m.GetTypeName(), m.GetExtendee())
		case *descriptorpb.MethodDescriptorProto:
			names = append(names, m.GetInputType(), m.GetOutputType())
		case *descriptorpb.UninterpretedOption_NamePart:
			names = append(names, m.GetNamePart())
		}
	})
	return names
}

// meteredFile wraps a parsed .proto file to limit the work of the Protobuf linker. Each access to the file counts
// toward maxLinkSteps, and the linker accesses each import several times per name lookup.
//
// The wrapped methods cannot return an error. At the limit they panic with errLinkCost, and parseProtobuf recovers.
type meteredFile struct {
	parser.Result
	cost *linkCost
	// visitSteps is the cost, in linker steps, of looking up one symbol in this Protobuf file. It includes a scan of
	// the file's imports.
	visitSteps int64
}

func (c *linkCost) meter(file *descriptorpb.FileDescriptorProto) meteredFile {
	return meteredFile{parser.ResultWithoutAST(file), c, int64(2 + len(file.Dependency)/32)}
}

func (f meteredFile) FileDescriptorProto() *descriptorpb.FileDescriptorProto {
	if !f.cost.done {
		if err := f.cost.spend(f.visitSteps); err != nil {
			panic(err)
		}
	}
	return f.Result.FileDescriptorProto()
}
