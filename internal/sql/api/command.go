package api

// Command summarizes a statement that is not a query.
type Command struct {
	// Verb is the first keyword, such as CREATE. It is SHOW for LIST. It is empty for INSERT VALUES, and for the
	// statements that only change the session.
	Verb string `json:"verb,omitempty"`
	// Object holds the keywords that name the kind of object, such as STREAM or ALL TOPICS. It may be empty.
	Object string `json:"object,omitempty"`
	// Name is the name of the object, the ID of the query, or the subject of ASSERT SCHEMA. It may be empty.
	Name       string `json:"name,omitempty"`
	IsExtended bool   `json:"isExtended,omitempty"`
	// IsNegated is true for ASSERT NOT EXISTS, and SchemaID is the ID in ASSERT SCHEMA.
	IsNegated bool   `json:"isNegated,omitempty"`
	SchemaID  *int64 `json:"schemaId,omitempty"`
}
