package console

import "moldau.dev/moldau/internal/service"

// Definition describes the web console as an HTTP service.
func Definition() service.Definition {
	return service.Definition{
		Name:        service.Console,
		Title:       "web console",
		ListenerKey: "moldau.http.listener",
		Open:        Open,
	}
}
