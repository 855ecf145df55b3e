package cli

import (
	"fmt"
	"net"
	"os"
)

// notify reports the state of the process to the service manager, like sd_notify(3). The state is READY=1 when the node
// is serving and STOPPING=1 when it shuts down. notify does nothing if NOTIFY_SOCKET is unset.
func notify(state string) error {
	address := os.Getenv("NOTIFY_SOCKET")
	if address == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: address, Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("send %s to the service manager: %w", state, err)
	}
	defer conn.Close() //nolint:errcheck // A datagram socket has no buffered data to lose.
	if _, err := conn.Write([]byte(state)); err != nil {
		return fmt.Errorf("send %s to the service manager: %w", state, err)
	}
	return nil
}
