package schema

// JSONNode is a read-only view of a value in a JSON Schema document. The zero JSONNode represents an absent value, and
// all methods accept it. Two JSONNodes are equal if they refer to the same place in the same document.
type JSONNode struct {
	n *node
}

// JSONRoot returns the top-level value of a JSON Schema. It returns the zero JSONNode for other schema types.
func (s *Schema) JSONRoot() JSONNode {
	if m, ok := s.model.(*jsonSchema); ok {
		return JSONNode{m.root}
	}
	return JSONNode{}
}

// Exists reports whether the value is present.
func (j JSONNode) Exists() bool { return j.n != nil }

// Get returns the member of an object with the given key.
func (j JSONNode) Get(key string) JSONNode { return JSONNode{j.n.get(key)} }

// Key returns the key of the value in its parent object, or its index in its parent array.
func (j JSONNode) Key() string {
	if j.n == nil {
		return ""
	}
	return j.n.key
}

// Children returns the members of an object or the elements of an array, in the order of the document.
func (j JSONNode) Children() []JSONNode {
	children := make([]JSONNode, len(j.n.all()))
	for i, child := range j.n.all() {
		children[i] = JSONNode{child}
	}
	return children
}

// Type returns the JSON type of the value, such as "string" or "object". It returns "" if the value is absent.
func (j JSONNode) Type() string {
	if j.n == nil {
		return ""
	}
	return j.n.kind.String()
}

// Text returns the content of a string, and "" for other types.
func (j JSONNode) Text() string { return j.n.string() }

// Target returns the schema that the $ref of this schema points to. It is absent if there is no $ref.
func (j JSONNode) Target() JSONNode {
	if j.n == nil {
		return JSONNode{}
	}
	return JSONNode{j.n.target}
}

// JSON returns the value as JSON text, or "" if it is absent.
func (j JSONNode) JSON() string {
	if j.n == nil {
		return ""
	}
	p := treePrinter{fraction: func(digits string) string { return digits }}
	p.value(j.n)
	return p.String()
}
