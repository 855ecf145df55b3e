package service

import "moldau.dev/moldau/internal/schema/validation"

// Inspector returns the built-in schema registry as a validator of schema IDs, and opens the registry if necessary.
// The host must have the service Registry. The built-in registry reads _schemas even if moldau.registry.url names
// another registry that writes that topic.
func (h *Host) Inspector() (validation.Inspector, error) {
	handler, err := h.builtinRegistry.handler(h)
	if err != nil {
		return nil, err
	}
	return handler.(validation.Inspector), nil
}
