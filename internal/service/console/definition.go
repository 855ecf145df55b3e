package console

import "moldau.dev/moldau/internal/service"

// Definition describes the web console as an HTTP service.
func Definition() service.Definition { return LabeledDefinition(Labels{}) }

// LabeledDefinition is like Definition, for a cluster that has a name.
func LabeledDefinition(labels Labels) service.Definition {
	return service.Definition{
		Name:        service.Console,
		Title:       "web console",
		ListenerKey: "moldau.http.listener",
		Open:        func(h *service.Host) (service.Handler, error) { return open(h, labels) },
	}
}
