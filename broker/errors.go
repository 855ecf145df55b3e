package broker

import "moldau.dev/moldau/broker/internal/node"

// The errors of Start and Format can match these values. Use errors.Is to test for them. The message of the returned
// error describes the specific problem and how to fix it.
var (
	// ErrInvalidConfig indicates that the settings or the FormatOptions cannot be read, are invalid, or request an
	// unsupported feature. No directory or port has been touched, and a retry with the same input fails again. Errors
	// that are detected later in the startup, such as an unreadable key store, do not wrap ErrInvalidConfig.
	ErrInvalidConfig = node.ErrInvalidConfig
	// ErrLogDirLocked indicates that another node or process is using one of the log directories. A retry can succeed
	// after that node has stopped.
	ErrLogDirLocked = node.ErrLogDirLocked
	// ErrAlreadyFormatted indicates that Format found a formatted node, and that IgnoreFormatted is not set.
	ErrAlreadyFormatted = node.ErrAlreadyFormatted
)
