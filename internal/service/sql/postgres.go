package sql

import (
	"context"
	"net"
	"net/http"

	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/pgwire"
)

// startPostgres serves moldau.sql.postgres.listener, if it is set.
func (i *instance) startPostgres() error {
	const key = "moldau.sql.postgres.listener"
	h, address := i.host, i.host.Config.SQL.PostgresListener
	if address == "" {
		return nil
	}
	listener, err := new(net.ListenConfig).Listen(h.Context(), "tcp", address)
	if err != nil {
		return service.Errorf(http.StatusInternalServerError,
			"%s=%s: %v. Choose another address, or leave it empty", key, address, err)
	}
	server := pgwire.New(pgwire.Config{Engine: i.engine, Login: i.login, TLS: h.TLS, Logger: h.Logger})
	h.Logger.Info("The PostgreSQL protocol is served", key, listener.Addr().String())
	i.running.Go(func() {
		if err := server.Serve(h.Context(), listener); h.Context().Err() == nil {
			h.Logger.Error("The PostgreSQL listener has failed", "error", err, "hint", "restart the node")
		}
	})
	return nil
}

func (i *instance) login(ctx context.Context, c pgwire.Credentials) (api.User, error) {
	id, err := i.host.Login(ctx, c.User, c.Password, c.TLS, c.Addr.Addr().Unmap().WithZone(""))
	if err != nil {
		return api.User{}, err
	}
	defer id.Release()
	return userOf(id), nil
}
