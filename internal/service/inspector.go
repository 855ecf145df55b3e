package service

import "moldau.dev/moldau/internal/schema/validation"

// Inspector returns the built-in schema registry for validating the schema IDs of produced records, and opens it if
// necessary. The Host's services must include Registry. Validation always reads _schemas directly, even if
// moldau.registry.url points to an external registry that writes that topic.
func (h *Host) Inspector() (validation.Inspector, error) {
	handler, err := h.builtinRegistry.handler(h)
	if err != nil {
		return nil, err
	}
	return handler.(validation.Inspector), nil
}
