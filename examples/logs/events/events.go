// Package events sends events to a log file, to syslog and with OTLP.
package events

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Run sends one event in each of the three ways. The log file is shop.log in dir.
func Run(ctx context.Context, dir, syslogAddr, otlpAddr string) error {
	return errors.Join(appendToFile(dir), sendSyslog(ctx, syslogAddr), sendOTLP(ctx, otlpAddr))
}

// appendToFile writes an event with two lines. The connector joins them, because the second one is indented.
func appendToFile(dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(dir, "shop.log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "%s ERROR payment failed\n  at Checkout.pay\n", time.Now().Format(time.RFC3339))
	return errors.Join(err, file.Close())
}

// sendSyslog sends a message in the format of RFC 5424. The priority 28 means the facility daemon and a warning.
func sendSyslog(ctx context.Context, addr string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("send to syslog: %w", err)
	}
	_, err = fmt.Fprintf(conn, "<28>1 %s web-1 proxy - - - payment service is slow\n", time.Now().Format(time.RFC3339))
	return errors.Join(err, conn.Close())
}

// sendOTLP sends a request as an OpenTelemetry SDK would. The connector responds when the event is in Kafka.
func sendOTLP(ctx context.Context, addr string) error {
	const body = `{"resourceLogs": [{
	  "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "billing"}}]},
	  "scopeLogs": [{"logRecords": [{"severityText": "INFO", "body": {"stringValue": "payment retried"}}]}]
	}]}`
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/v1/logs", strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("send with OTLP: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("send with OTLP: %s", resp.Status)
	}
	return nil
}
