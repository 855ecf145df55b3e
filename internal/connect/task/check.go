package task

import (
	"context"
	"errors"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/catalog"
)

// Check implements Runner.
func (l *Local) Check(ctx context.Context, spec Spec) (Verdict, error) {
	j, err := l.newJob(spec, true)
	if err == nil && !spec.IsOffline {
		err = j.checkWithoutConnector(ctx)
	}
	if checker, ok := j.Connector().(connect.Checker); ok && err == nil && !spec.IsOffline {
		err = checker.Check(ctx)
	}
	v := Verdict{Settings: j.Settings, Warnings: j.Warnings}
	for _, e := range catalog.SettingErrors(err) {
		v.Mistakes = append(v.Mistakes, Mistake{Name: e.Name, Message: spec.Redact(e.Err.Error())})
	}
	return v, nil
}

// checkWithoutConnector checks the settings of the Kafka clients, and the permissions of the connector's creator.
func (j *job) checkWithoutConnector(ctx context.Context) error {
	_, err := j.clientConfig("producer", producerSettings())
	errs := []error{err}
	if j.Kind == catalog.Sink {
		_, err := j.clientConfig("consumer", consumerSettings())
		errs = append(errs, err, j.authorizeSink(ctx))
	}
	for _, role := range []string{"producer", "consumer", "admin"} {
		if cl, err := j.newClient(role); err != nil {
			errs = append(errs, err)
		} else {
			cl.Close()
		}
	}
	return errors.Join(errs...)
}
