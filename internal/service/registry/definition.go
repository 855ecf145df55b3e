package registry

import "moldau.dev/moldau/internal/service"

// Definition describes the schema registry as an HTTP service.
func Definition() service.Definition {
	return service.Definition{
		Name:        service.Registry,
		Title:       "schema registry",
		Path:        "/registry",
		ListenerKey: "moldau.registry.listener",
		Open:        Open,
	}
}
