package api

// Result is the outcome of a statement that is not a query.
type Result struct {
	// Message says what a statement has changed, such as "Stream created".
	Message string `json:"message,omitempty"`
	// QueryID identifies the persistent query that the statement has started, if any.
	QueryID string `json:"queryId,omitempty"`
}
