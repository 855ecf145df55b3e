package schema

import (
	"cmp"
	_ "embed" // For wellKnown.
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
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
)

// protoSchema is a Protobuf file twice: as it was written, to print it, and linked, to understand it.
type protoSchema struct {
	file   *element
	linked linker.Result
}

const (
	// maxProtoDepth bounds how deep messages and options nest, as protoc does.
	maxProtoDepth = 32
	// maxMisnamed bounds the pairs of an import and a reference that may stand for it.
	maxMisnamed = 100
	// protoFileName is what Confluent's registry calls a file that has no name.
	protoFileName = "default"
	metaFileName  = "confluent/meta.proto"
)

// wellKnown has the files that need no reference, each after a line "-- name". As text they cost
// nothing until one is imported.
//
//go:embed well_known.txt
var wellKnown string

// Descriptor returns the file of a Protobuf schema, linked with its imports; nil for the others.
func (s *Schema) Descriptor() protoreflect.FileDescriptor {
	if m, ok := s.model.(*protoSchema); ok {
		return m.linked
	}
	return nil
}

// Message returns the message of a Protobuf schema that a record's indexes name (ReadIndexes).
func (s *Schema) Message(indexes []int) (protoreflect.MessageDescriptor, error) {
	if s.Type() != Protobuf || len(indexes) == 0 {
		return nil, errors.New("a message is named by a Protobuf schema and at least one index")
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

// descriptors is one of protoreflect's lists.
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

// protoLinker compiles a file and, once each, what it imports.
type protoLinker struct {
	texts map[string]string
	// files has nil for those that are under way.
	files map[string]linker.File
	// public has, for each linked file, the names of all files that it imports publicly, directly or not.
	public  map[string][]string
	symbols linker.Symbols
	cost    *linkCost
	lax     bool
}

func parseProtobuf(source Source) (_ *protoSchema, err error) {
	cost := &linkCost{optionTypes: map[protoreflect.FullName]bool{}}
	defer func() {
		cost.done = true
		// The linker trusts descriptors to come from a compiler, and these come from a client.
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

// decompile returns the text of a FileDescriptorProto.
func (l *protoLinker) decompile(descriptor []byte) (string, error) {
	file, again := new(descriptorpb.FileDescriptorProto), new(descriptorpb.FileDescriptorProto)
	reading := proto.UnmarshalOptions{RecursionLimit: maxProtoDepth, DiscardUnknown: true}
	if err := reading.Unmarshal(descriptor, file); err != nil {
		return "", fmt.Errorf("this is neither the text of a .proto file nor its descriptor in Base64: %w", err)
	}
	file.Name = new(protoFileName)
	linked, err := l.link(file)
	if err != nil {
		return "", err
	}
	extensions := new(protoregistry.Types)
	for _, d := range visibleDescriptors(linked) {
		if f, ok := d.(protoreflect.ExtensionTypeDescriptor); ok && f.IsExtension() {
			_ = extensions.RegisterExtension(f.Type()) // The linker has rejected duplicates.
		}
	}
	reading.Resolver = extensions // Now its own options can be read.
	if err := reading.Unmarshal(descriptor, again); err != nil {
		return "", fmt.Errorf("read the descriptor's options: %w", err)
	}
	return (&protoSchema{file: describedFile(again)}).print(plain), nil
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
	written, err := writtenFile(tree)
	if err == nil {
		err = l.cost.admitWritten(written)
	}
	if err != nil {
		return nil, err
	}
	// Serializers send map fields as protoc has expanded them, which protoc itself would refuse.
	parsed, err := parser.ResultFromAST(tree, !l.lax && name == protoFileName, reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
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
	visit(file, settleMapEntries)
	linked, err := l.link(file)
	return &protoSchema{file: written, linked: linked}, err
}

// mergeRepeatedImports keeps the first import of each file, and corrects the indexes of the public and weak imports.
func mergeRepeatedImports(file *descriptorpb.FileDescriptorProto) {
	written, places := file.Dependency, map[string]int32{}
	file.Dependency = distinct(slices.Clone(written))
	for i, name := range file.Dependency {
		places[name] = int32(i)
	}
	for _, indexes := range []*[]int32{&file.PublicDependency, &file.WeakDependency} {
		for i, index := range *indexes {
			(*indexes)[i] = places[written[index]]
		}
		*indexes = distinct(*indexes)
	}
}

// settleMapEntries puts the entries that the compiler has made last, since message indexes count only
// what the text has, and marks those that the text has.
func settleMapEntries(m *descriptorpb.DescriptorProto) {
	made := func(m *descriptorpb.DescriptorProto) bool { return m.GetOptions().GetMapEntry() }
	entries := slices.DeleteFunc(slices.Clone(m.NestedType), func(m *descriptorpb.DescriptorProto) bool { return !made(m) })
	m.NestedType = append(slices.DeleteFunc(m.NestedType, made), entries...)
	for _, o := range m.GetOptions().GetUninterpretedOption() {
		if o.Name[0].GetNamePart() == "map_entry" {
			m.Options.MapEntry = new(o.GetIdentifierValue() == "true" && len(m.Field) == 2 && m.Field[0].GetNumber() == 1 && m.Field[1].GetNumber() == 2)
		}
	}
}

// renameMapEntries calls the entries as protoc does, which the linker insists on. Confluent's Java
// library has labelEntry for LabelEntry.
func renameMapEntries(m *descriptorpb.DescriptorProto) {
	entries := map[string]*descriptorpb.DescriptorProto{}
	for _, nested := range m.NestedType {
		if nested.GetOptions().GetMapEntry() {
			entries[nested.GetName()] = nested
		}
	}
	for _, f := range m.Field {
		start := strings.LastIndexByte(f.GetTypeName(), '.') + 1
		if name, usual := f.GetTypeName()[start:], jsonName("_"+f.GetName())+"Entry"; entries[name] != nil && strings.EqualFold(name, usual) {
			entries[name].Name, f.TypeName = &usual, new(f.GetTypeName()[:start]+usual)
		}
	}
}

// link takes options that nobody has declared, as Confluent's registry does: they stay in the text only.
func (l *protoLinker) link(file *descriptorpb.FileDescriptorProto) (linker.Result, error) {
	if err := l.cost.admit(file); err != nil {
		return nil, err
	}
	visit(file, renameMapEntries)
	imports, err := l.loadVisible(file)
	if err != nil {
		return nil, err
	}
	// The linker searches public imports once for each path that leads to them, which takes exponential time. So it
	// gets every visible file as a direct import, and no public ones.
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
	if err := l.cost.admitLinked(linked); err != nil {
		return nil, err
	}
	_, err = options.InterpretOptionsLenient(linked)
	return linked, err
}

// loadVisible returns the files whose declarations file may use, each once: its imports, and then the files that those
// import publicly.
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

// visibleDescriptors returns the declarations that a file from protoLinker.link may use, by full name.
func visibleDescriptors(file protoreflect.FileDescriptor) map[protoreflect.FullName]protoreflect.Descriptor {
	all := map[protoreflect.FullName]protoreflect.Descriptor{}
	for _, f := range append(listOf(file.Imports()), protoreflect.FileImport{FileDescriptor: file}) {
		_ = walk.Descriptors(f, func(d protoreflect.Descriptor) error { // Only this function could fail.
			all[d.FullName()] = d
			return nil
		})
	}
	return all
}

func (l *protoLinker) load(name string) (file linker.File, err error) {
	file, begun := l.files[name]
	if file != nil {
		return file, nil
	}
	l.files[name] = nil
	_, known, _ := strings.Cut(wellKnown, "\n-- "+name+"\n")
	if known, _, _ = strings.Cut(known, "\n-- "); known != "" {
		known = `syntax = "proto3";` + known
	} else if l.lax && l.texts[name] == "" && len(l.files)*len(l.texts) < maxMisnamed {
		// Other registries take a reference whose name is not that of its import.
		for _, other := range slices.Sorted(maps.Keys(l.texts)) {
			known += "import public " + protoQuote(other) + ";"
		}
	}
	switch text, descriptor := cmp.Or(l.texts[name], known), descriptorpb.File_google_protobuf_descriptor_proto; {
	case begun:
		return nil, fmt.Errorf("%q imports itself", name)
	case name == descriptor.Path():
		file, err = linker.NewFileRecursive(descriptor)
	case text == "":
		return nil, fmt.Errorf("the import %.200q is not among the references: register that file, and name it there", name)
	default:
		var s *protoSchema
		if s, err = l.compile(name, text); err == nil {
			file = s.linked
		}
	}
	l.files[name] = file
	return file, err
}

// inner returns the messages that are directly in m.
func inner(m protoreflect.Message) (messages []protoreflect.Message) {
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

// visit calls f for each message of type T in m, the outer ones first.
func visit[T proto.Message](m proto.Message, f func(T)) {
	if t, ok := m.(T); ok {
		f(t)
	}
	for _, part := range inner(m.ProtoReflect()) {
		visit(part.Interface(), f)
	}
}

// serialize returns the FileDescriptorProto in Base64, with nothing that the text does not say.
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
	b, _ := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(file) // What has been linked can be written.
	return base64.StdEncoding.EncodeToString(b)
}

// jsonName is what a field is called in JSON unless it says otherwise.
func jsonName(name string) string {
	words := strings.Split(name, "_")
	for i, word := range words {
		if i > 0 && word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "")
}
