package manifest

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// File is the content of one manifest file, which may have several YAML documents.
type File struct {
	// Name identifies the file in messages. Paths in the file are relative to the directory of Name.
	Name string
	Text []byte
}

// Environment provides the passwords and schemas that a manifest refers to. Both fields must be set.
type Environment struct {
	Getenv   func(name string) string
	ReadFile func(path string) ([]byte, error)
}

// Parse merges the files into one manifest. Each resource may be declared only once. The error is of type [Problems].
func Parse(files []File, env Environment) (*Manifest, error) {
	p := &parser{env: env, declared: map[string]Position{}}
	p.Problems = new(Problems)
	for _, file := range files {
		p.parseFile(file)
	}
	if err := p.asError(); err != nil {
		return nil, err
	}
	return &p.manifest, nil
}

// parser builds a manifest. Its methods for the sections are in the files for each kind of resource.
type parser struct {
	decoder
	env      Environment
	manifest Manifest
	// declared maps the description of each resource to the position of its declaration.
	declared map[string]Position
}

func (p *parser) parseFile(file File) {
	p.file = file.Name
	m := &p.manifest
	for documents := yaml.NewDecoder(bytes.NewReader(file.Text)); ; {
		var document yaml.Node
		if err := documents.Decode(&document); err != nil {
			if !errors.Is(err, io.EOF) {
				p.syntaxError(err)
			}
			return
		}
		for _, root := range document.Content {
			p.mapping(entry{"the file", p.position(root), root}, fields{
				string(Topics):         parseList(p, &m.Topics, p.topic),
				string(BrokerSettings): p.clusterSettings,
				string(Users):          parseList(p, &m.Users, p.user),
				string(ACLs):           parseList(p, &m.ACLs, p.acl),
				string(Quotas):         parseList(p, &m.Quotas, p.quota),
				string(Schemas):        parseList(p, &m.Schemas, p.schema),
				string(Connectors):     parseList(p, &m.Connectors, p.connector),
				string(SQL):            parseList(p, &m.SQL, p.sql),
				string(Mirrors):        parseList(p, &m.Mirrors, p.mirror),
			})
		}
	}
}

// parseList returns a function that appends the entries of a section to list. A section without a value counts as
// missing, so that a template which has produced no entries cannot cause pruning.
func parseList[T any](p *parser, list *List[T], parse func(entry) T) func(entry) {
	return func(e entry) {
		items := p.items(e)
		if items != nil && *list == nil {
			*list = List[T]{}
		}
		for _, item := range items {
			*list = append(*list, parse(item))
		}
	}
}

// declare records a problem if the described resource has been declared before. It reports whether the resource is new.
func (p *parser) declare(description string, at Position) bool {
	if first, again := p.declared[description]; again {
		p.addf(at, "%s is already declared at %v", description, first)
		return false
	}
	p.declared[description] = at
	return true
}

// readFile reads a file that the manifest names.
func (p *parser) readFile(path string) (string, error) {
	text, err := p.env.ReadFile(p.pathOf(path))
	return string(text), err
}

// pathOf resolves a path that is relative to the current file.
func (p *parser) pathOf(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(p.file), path)
}
