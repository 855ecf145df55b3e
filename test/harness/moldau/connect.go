package moldau

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

// PutConnector creates or updates a connector through the REST API of Kafka Connect at url. While the worker is
// starting or rebalancing, it retries until ctx ends.
func PutConnector(ctx context.Context, url, name string, config map[string]string) error {
	body, _ := json.Marshal(config) // Strings cannot fail.
	for {
		status, err := put(ctx, url+"/connectors/"+name+"/config", body)
		if err == nil {
			return nil
		}
		if status == http.StatusBadRequest || pause.For(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("cannot create the connector %s: %w", name, err)
		}
	}
}

func put(ctx context.Context, url string, body []byte) (status int, _ error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %s", resp.Status, text)
	}
	return resp.StatusCode, err
}

// Children returns the command lines of the children of a process by their IDs. The children of a node or a worker are
// its SQL process and its Connect tasks. The command line of a task contains the quoted name of its connector.
func Children(ctx context.Context, parent int) (map[int]string, error) {
	output, err := exec.CommandContext(ctx, "ps", "-A", "-ww", "-o", "ppid=,pid=,args=").Output()
	children := map[int]string{}
	for line := range strings.Lines(string(output)) {
		var ppid, pid int
		if _, err := fmt.Sscan(line, &ppid, &pid); err == nil && ppid == parent {
			children[pid] = line
		}
	}
	return children, err
}
