package schema

import (
	"cmp"
	_ "embed" // Needed to embed the well-known Protobuf files.
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"moldau.dev/moldau/internal/base/sorts"
)

// protoSchema holds two forms of a Protobuf file. The declarations as written are used for printing, and the linked
// descriptor is used for comparing schemas and decoding records.
type protoSchema struct {
	file   *element
	linked linker.Result
}

const (
	// maxProtoDepth limits the nesting depth of messages and options, as protoc does.
	maxProtoDepth = 32
	// maxMisnamed limits the work spent on Protobuf imports whose file name matches no schema reference. With
	// Source.Lax, such an import is resolved by searching all references. The search is done only if the number of
	// files times the number of references is below this limit.
	maxMisnamed = 100
	// protoFileName is the name that Confluent's registry uses for the top-level file of a schema.
	protoFileName = "default"
	metaFileName  = "confluent/meta.proto"
)

// wellKnown contains the Protobuf files that a schema may import without a reference. Each file follows a line of the
// form "-- name". A file is compiled only when a schema imports it.
//
//go:embed well_known.txt
var wellKnown string

// Descriptor returns the linked file descriptor of a Protobuf schema. It returns nil for other schema types.
func (s *Schema) Descriptor() protoreflect.FileDescriptor {
	if m, ok := s.model.(*protoSchema); ok {
		return m.linked
	}
	return nil
}

// Message returns the message type of a Protobuf schema at the given message indexes (see ReadIndexes).
func (s *Schema) Message(indexes []int) (protoreflect.MessageDescriptor, error) {
	if s.Type() != Protobuf || len(indexes) == 0 {
		return nil, errors.New("selecting a message requires a Protobuf schema and at least one message index")
	}
	var message protoreflect.MessageDescriptor
	messages := s.Descriptor().Messages()
	for _, i := range indexes {
		if i < 0 || i >= messages.Len() {
			return nil, fmt.Errorf("the schema has no message at the indexes %v", indexes)
		}
		message = messages.Get(i)
		messages = message.Messages()
	}
	return message, nil
}

func (s *protoSchema) name() string {
	if s.linked.Messages().Len() == 0 {
		return ""
	}
	return string(s.linked.Messages().Get(0).FullName())
}

func (s *protoSchema) hasField(name string) bool {
	return slices.ContainsFunc(listOf(s.linked.Messages()), func(m protoreflect.MessageDescriptor) bool {
		return m.Fields().ByName(protoreflect.Name(name)) != nil
	})
}

// descriptors is the interface that the list types of package protoreflect have in common.
type descriptors[T any] interface {
	Len() int
	Get(int) T
}

func listOf[T any](list descriptors[T]) []T {
	all := make([]T, list.Len())
	for i := range all {
		all[i] = list.Get(i)
	}
	return all
}

// protoLinker compiles a file and its imports. It compiles each import only once.
type protoLinker struct {
	texts map[string]string
	// files maps names to linked files. The entry is nil while a file is being compiled, which detects import cycles.
	files map[string]linker.File
	// public maps each linked file to the names of all files that it imports publicly, directly or indirectly.
	public  map[string][]string
	symbols linker.Symbols
	cost    *linkCost
	lax     bool
}

func parseProtobuf(source Source) (_ *protoSchema, err error) {
	cost := &linkCost{optionTypes: map[protoreflect.FullName]bool{}}
	defer func() {
		cost.done = true
		// The linker may panic on a malformed descriptor from a client, because it expects the output of a compiler.
		if p := recover(); cost.steps > maxLinkSteps {
			err = errLinkCost
		} else if p != nil {
			err = fmt.Errorf("the descriptor is malformed: %v", p)
		}
	}()
	newLinker := func() *protoLinker {
		l := &protoLinker{
			texts: map[string]string{}, files: map[string]linker.File{}, public: map[string][]string{},
			cost: cost, lax: source.Lax,
		}
		for _, i := range source.Imports {
			l.texts[i.Name] = i.Text
		}
		return l
	}
	if descriptor, err := base64.StdEncoding.DecodeString(source.Text); err == nil {
		if source.Text, err = newLinker().decompile(descriptor); err != nil {
			return nil, err
		}
	}
	if strings.TrimSpace(source.Text) == "" {
		return nil, errors.New("the schema is empty")
	}
	return newLinker().compile(protoFileName, source.Text)
}

// decompile converts a serialized FileDescriptorProto to the text of a .proto file.
func (l *protoLinker) decompile(descriptor []byte) (string, error) {
	file := new(descriptorpb.FileDescriptorProto)
	withOptions := new(descriptorpb.FileDescriptorProto)
	decoder := proto.UnmarshalOptions{RecursionLimit: maxProtoDepth, DiscardUnknown: true}
	if err := decoder.Unmarshal(descriptor, file); err != nil {
		return "", fmt.Errorf("the schema is neither the text of a .proto file nor a file descriptor in Base64: %w",
			err)
	}
	file.Name = new(protoFileName)
	linked, err := l.link(file)
	if err != nil {
		return "", err
	}
	extensions := new(protoregistry.Types)
	for _, d := range visibleDescriptors(linked) {
		if f, ok := d.(protoreflect.ExtensionTypeDescriptor); ok && f.IsExtension() {
			// Registering the extension cannot fail, because the Protobuf linker has already rejected duplicate
			// extensions.
			_ = extensions.RegisterExtension(f.Type())
		}
	}
	// Decode the descriptor a second time. Its custom options are extensions, which can be decoded only now that they
	// are registered.
	decoder.Resolver = extensions
	if err := decoder.Unmarshal(descriptor, withOptions); err != nil {
		return "", fmt.Errorf("read the descriptor's options: %w", err)
	}
	return (&protoSchema{file: fileFromDescriptor(withOptions)}).print(plain), nil
}

func (l *protoLinker) compile(name, text string) (*protoSchema, error) {
	text, err := l.cost.prepareText(text)
	if err != nil {
		return nil, err
	}
	tree, err := parser.Parse(name, strings.NewReader(text), reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}
	written, err := fileFromAST(tree)
	if err == nil {
		err = l.cost.chargeSource(written)
	}
	if err != nil {
		return nil, err
	}
	// Serializers send map fields in expanded form, with an explicit map_entry option. protoc would reject that option.
	parsed, err := parser.ResultFromAST(tree, !l.lax && name == protoFileName,
		reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
			if strings.Contains(err.Error(), "map_entry option") {
				return nil
			}
			return err
		}, nil)))
	if err != nil && !errors.Is(err, reporter.ErrInvalidSource) {
		return nil, err
	}
	file := parsed.FileDescriptorProto()
	if strings.Contains(text, metaPrefix) && file.GetPackage() != "confluent" {
		file.Dependency = append(file.Dependency, metaFileName)
	}
	mergeRepeatedImports(file)
	visit(file, fixMapEntries)
	linked, err := l.link(file)
	return &protoSchema{file: written, linked: linked}, err
}

// mergeRepeatedImports keeps the first import of each file, and corrects the indexes of the public and weak imports.
func mergeRepeatedImports(file *descriptorpb.FileDescriptorProto) {
	written, positions := file.Dependency, map[string]int32{}
	file.Dependency = distinct(slices.Clone(written))
	for i, name := range file.Dependency {
		positions[name] = int32(i)
	}
	for _, indexes := range []*[]int32{&file.PublicDependency, &file.WeakDependency} {
		for i, index := range *indexes {
			(*indexes)[i] = positions[written[index]]
		}
		*indexes = distinct(*indexes)
	}
}

// fixMapEntries moves the map entry messages that the compiler generated to the end, because message indexes count only
// the messages in the text. It also sets MapEntry for a message whose text has the map_entry option.
func fixMapEntries(m *descriptorpb.DescriptorProto) {
	isGenerated := func(m *descriptorpb.DescriptorProto) bool { return m.GetOptions().GetMapEntry() }
	entries := slices.DeleteFunc(slices.Clone(m.NestedType),
		func(m *descriptorpb.DescriptorProto) bool { return !isGenerated(m) })
	m.NestedType = append(slices.DeleteFunc(m.NestedType, isGenerated), entries...)
	for _, o := range m.GetOptions().GetUninterpretedOption() {
		if o.Name[0].GetNamePart() == "map_entry" {
			m.Options.MapEntry = new(o.GetIdentifierValue() == "true" && len(m.Field) == 2 &&
				m.Field[0].GetNumber() == 1 && m.Field[1].GetNumber() == 2)
		}
	}
}

// renameMapEntries renames map entry messages to the names that protoc generates, which the linker requires. For
// example, Confluent's Java library writes labelEntry instead of LabelEntry.
func renameMapEntries(m *descriptorpb.DescriptorProto) {
	entries := map[string]*descriptorpb.DescriptorProto{}
	for _, nested := range m.NestedType {
		if nested.GetOptions().GetMapEntry() {
			entries[nested.GetName()] = nested
		}
	}
	for _, f := range m.Field {
		start := strings.LastIndexByte(f.GetTypeName(), '.') + 1
		name, standard := f.GetTypeName()[start:], jsonName("_"+f.GetName())+"Entry"
		if entries[name] != nil && strings.EqualFold(name, standard) {
			entries[name].Name = &standard
			f.TypeName = new(f.GetTypeName()[:start] + standard)
		}
	}
}

// link links a file with its imports. Like Confluent's registry, it accepts undeclared options, which are then
// preserved only in the text of the schema.
func (l *protoLinker) link(file *descriptorpb.FileDescriptorProto) (linker.Result, error) {
	if err := l.cost.chargeFile(file); err != nil {
		return nil, err
	}
	visit(file, renameMapEntries)
	imports, err := l.loadVisible(file)
	if err != nil {
		return nil, err
	}
	// The linker searches public imports once for each path that leads to them, which takes exponential time. To avoid
	// that, pass every visible file as a direct import, and pass no public imports.
	defer func(all []string, public []int32) {
		file.Dependency, file.PublicDependency = all, public
	}(file.Dependency, file.PublicDependency)
	file.Dependency, file.PublicDependency = nil, nil
	for _, imported := range imports {
		file.Dependency = append(file.Dependency, imported.Path())
	}
	handler := reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		if strings.Contains(err.Error(), "unknown extension") {
			return nil
		}
		return err
	}, nil))
	linked, err := linker.Link(l.cost.meter(file), imports, &l.symbols, handler)
	if linked == nil || err != nil && !errors.Is(err, reporter.ErrInvalidSource) {
		return nil, err
	}
	if err := l.cost.chargeLinked(linked); err != nil {
		return nil, err
	}
	_, err = options.InterpretOptionsLenient(linked)
	return linked, err
}

// loadVisible returns the files whose declarations file may use, without duplicates. These are the direct imports,
// followed by the files that the direct imports import publicly.
func (l *protoLinker) loadVisible(file *descriptorpb.FileDescriptorProto) (linker.Files, error) {
	visible := slices.Clone(file.Dependency)
	for _, name := range file.Dependency {
		if _, err := l.load(name); err != nil {
			return nil, err
		}
		if err := l.cost.spend(nameSteps * int64(len(l.public[name]))); err != nil {
			return nil, err
		}
		visible = append(visible, l.public[name]...)
	}
	var public []string
	for _, i := range distinct(slices.Clone(file.PublicDependency)) {
		public = append(append(public, file.Dependency[i]), l.public[file.Dependency[i]]...)
	}
	l.public[file.GetName()] = slices.Clone(distinct(public))
	var files linker.Files
	for _, name := range distinct(visible) {
		files = append(files, l.files[name])
	}
	return files, nil
}

// visibleDescriptors returns the declarations of a linked .proto file and of the files that it imports. The map keys
// are fully qualified names.
func visibleDescriptors(file protoreflect.FileDescriptor) map[protoreflect.FullName]protoreflect.Descriptor {
	all := map[protoreflect.FullName]protoreflect.Descriptor{}
	for _, f := range append(listOf(file.Imports()), protoreflect.FileImport{FileDescriptor: file}) {
		// Ignore the error, because walk.Descriptors fails only if its callback does.
		_ = walk.Descriptors(f, func(d protoreflect.Descriptor) error {
			all[d.FullName()] = d
			return nil
		})
	}
	return all
}

func (l *protoLinker) load(name string) (file linker.File, err error) {
	file, inProgress := l.files[name]
	if file != nil {
		return file, nil
	}
	l.files[name] = nil
	_, known, _ := strings.Cut(wellKnown, "\n-- "+name+"\n")
	known, _, _ = strings.Cut(known, "\n-- ")
	if known != "" {
		known = `syntax = "proto3";` + known
	} else if l.lax && l.texts[name] == "" && len(l.files)*len(l.texts) < maxMisnamed {
		// The imported file name matches none of the schema's references. Other registries accept that, so treat it as
		// a file that publicly imports all referenced schemas.
		for _, other := range sorts.SortedKeys(l.texts) {
			known += "import public " + protoQuote(other) + ";"
		}
	}
	switch text, descriptor := cmp.Or(l.texts[name], known), descriptorpb.File_google_protobuf_descriptor_proto; {
	case inProgress:
		return nil, fmt.Errorf("%q imports itself", name)
	case name == descriptor.Path():
		file, err = linker.NewFileRecursive(descriptor)
	case text == "":
		return nil, fmt.Errorf(
			"the import %.200q is not among the references: register that file and add it as a reference", name)
	default:
		var s *protoSchema
		if s, err = l.compile(name, text); err == nil {
			file = s.linked
		}
	}
	l.files[name] = file
	return file, err
}

// childMessages returns the message values of the fields of m, except for map fields.
func childMessages(m protoreflect.Message) (messages []protoreflect.Message) {
	for f, v := range m.Range {
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for _, item := range listOf(v.List()) {
				messages = append(messages, item.Message())
			}
		default:
			messages = append(messages, v.Message())
		}
	}
	return messages
}

// visit calls f for m and for each message nested in m, if that message has type T. Parents are visited before their
// children.
func visit[T proto.Message](m proto.Message, f func(T)) {
	if t, ok := m.(T); ok {
		f(t)
	}
	for _, part := range childMessages(m.ProtoReflect()) {
		visit(part.Interface(), f)
	}
}

// serialize returns the FileDescriptorProto in Base64. It omits uninterpreted options and default JSON names.
func (s *protoSchema) serialize() string {
	file := proto.Clone(s.linked.FileDescriptorProto())
	visit(file, func(m proto.Message) {
		if f := m.ProtoReflect().Descriptor().Fields().ByName("uninterpreted_option"); f != nil {
			m.ProtoReflect().Clear(f)
		}
		if f, ok := m.(*descriptorpb.FieldDescriptorProto); ok && f.GetJsonName() == jsonName(f.GetName()) {
			f.JsonName = nil
		}
	})
	// Marshaling a linked descriptor cannot fail.
	b, _ := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(file)
	return base64.StdEncoding.EncodeToString(b)
}

// jsonName returns the default JSON name of a Protobuf field.
func jsonName(name string) string {
	words := strings.Split(name, "_")
	for i, word := range words {
		if i > 0 && word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "")
}
