package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
)

// exitCode is an error that ends a script with that exit code and without further output.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// usageError is an error in the command line. Its report points to --help.
type usageError struct{ message string }

func (e usageError) Error() string { return e.message }

// usagef returns a usageError. Kafka's tools exit with code 1 after such an error, as after any other.
func usagef(format string, args ...any) error { return usageError{fmt.Sprintf(format, args...)} }

// exception is an error that Kafka's tool reports as a Java exception. Its text is Kafka's, so it may be a sentence.
type exception struct {
	// class is the qualified name of the Java class, or empty if the tool prints only the message.
	class   string
	message string
	cause   error
}

func (e *exception) Error() string { return e.message }
func (e *exception) Unwrap() error { return e.cause }

// failf returns an error with one of Kafka's messages.
func failf(format string, args ...any) error {
	return &exception{message: fmt.Sprintf(format, args...)}
}

// illegalArgumentf returns an error that corresponds to Java's IllegalArgumentException.
func illegalArgumentf(format string, args ...any) error {
	return &exception{class: "java.lang.IllegalArgumentException", message: fmt.Sprintf(format, args...)}
}

// codeErrorf returns an error with the Java class of an error code, and a message that Kafka's tool composes.
func codeErrorf(code *kerr.Error, format string, args ...any) error {
	return &exception{class: exceptionClass(code), message: fmt.Sprintf(format, args...)}
}

// timeoutf returns an error that corresponds to Kafka's TimeoutException. cause provides the hint, and may be nil.
func timeoutf(cause error, format string, args ...any) error {
	return &exception{class: exceptionClass(kerr.RequestTimedOut), message: fmt.Sprintf(format, args...), cause: cause}
}

// firstError returns the first error of a response, either at the top level or in an element of a list.
func firstError(resp kmsg.Response) error { return firstErrorIn(reflect.ValueOf(resp).Elem()) }

// firstErrorIn implements firstError for a struct of package kmsg. These structs share no interface for their errors,
// but all use the same field names.
func firstErrorIn(v reflect.Value) error {
	if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
		var message *string
		if field := v.FieldByName("ErrorMessage"); field.IsValid() {
			message, _ = field.Interface().(*string)
		}
		return client.ExplainCode(int16(code.Int()), message)
	}
	for _, field := range v.Fields() {
		if field.Kind() != reflect.Slice || field.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		for i := range field.Len() {
			if err := firstErrorIn(field.Index(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// javaMessage returns the result of getMessage for the exception that Kafka's client throws in place of err.
func javaMessage(err error) string { return asException(err).message }

// javaString returns the result of toString for the exception that Kafka's client throws in place of err: the class
// name and the message. It is also the message of an ExecutionException that wraps the exception.
func javaString(err error) string {
	e := asException(err)
	if e.class == "" {
		return e.message
	}
	return e.class + ": " + e.message
}

// wrappedMessage returns the message that Kafka's tools print if they do not unwrap an ExecutionException. For an error
// of the cluster, the message starts with the Java class.
func wrappedMessage(err error) string {
	if isFromCluster(err) {
		return javaString(err)
	}
	return javaMessage(err)
}

// wrappedString returns the first line of the stack trace of the exception that wrappedMessage describes.
func wrappedString(err error) string {
	if isFromCluster(err) {
		return "java.util.concurrent.ExecutionException: " + javaString(err)
	}
	return javaString(err)
}

func isFromCluster(err error) bool {
	return strings.HasPrefix(asException(err).class, "org.apache.kafka.common.errors.")
}

func asException(err error) *exception {
	if e, ok := errors.AsType[*exception](err); ok {
		return e
	}
	code, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return &exception{message: err.Error()}
	}
	e := &exception{class: exceptionClass(code), message: code.Description}
	if explained, ok := errors.AsType[*client.KafkaError](err); ok {
		e.message = cmp.Or(explained.BrokerMessage, e.message)
	}
	return e
}

// exceptionClass returns the Java class for an error code, as in org.apache.kafka.common.protocol.Errors.
func exceptionClass(code *kerr.Error) string {
	const prefix = "org.apache.kafka.common.errors."
	if name, ok := irregularExceptions[code.Message]; ok {
		return prefix + name + "Exception"
	}
	name := strings.Replace(code.Message, "AUTHORIZATION_FAILED", "AUTHORIZATION", 1)
	var class strings.Builder
	for word := range strings.SplitSeq(name, "_") {
		if word != "EXCEPTION" && word != "ERROR" {
			class.WriteString(word[:1] + strings.ToLower(word[1:]))
		}
	}
	return prefix + class.String() + "Exception"
}

// irregularExceptions lists the error codes whose Java class cannot be derived from the name of the code.
var irregularExceptions = map[string]string{
	"CORRUPT_MESSAGE":              "CorruptRecord",
	"INVALID_CONFIG":               "InvalidConfiguration",
	"MESSAGE_TOO_LARGE":            "RecordTooLarge",
	"NON_EMPTY_GROUP":              "GroupNotEmpty",
	"OUT_OF_ORDER_SEQUENCE_NUMBER": "OutOfOrderSequence",
	"RECORD_LIST_TOO_LARGE":        "RecordBatchTooLarge",
	"REQUEST_TIMED_OUT":            "Timeout",
	"SASL_AUTHENTICATION_FAILED":   "SaslAuthentication",
	"TOPIC_ALREADY_EXISTS":         "TopicExists",
}

// report writes the error of a script to standard error, and returns the exit code.
func (in *invocation) report(ctx context.Context, err error) int {
	if code, ok := errors.AsType[exitCode](err); ok {
		return int(code)
	}
	switch {
	case err == nil:
		return cmdline.ExitOK
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return cmdline.ExitInterrupted
	}
	if in.conn != nil {
		err = in.conn.Explain(err)
	}
	in.warnf("%s", javaString(err))
	in.warnHint(err)
	return cmdline.ExitFailure
}

// failOnStdout ends a script whose Java tool reports errors on standard output. It prints text there and the hint of
// err on standard error.
func (in *invocation) failOnStdout(ctx context.Context, text string, err error) error {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return err
	}
	in.println(text)
	in.warnHint(err)
	return exitCode(cmdline.ExitFailure)
}

// warnHint writes the hint of err to standard error, if it has one.
func (in *invocation) warnHint(err error) {
	if hint, ok := cmdline.Hint(err); ok {
		in.warnf("  hint: %s", scriptFlags.Replace(hint))
	} else if errors.As(err, new(usageError)) {
		in.warnf("  hint: '%s --help' lists the options", in.script.name)
	}
}

// scriptFlags rewrites the flags of moldau commands in the hints of package cmdline.
var scriptFlags = strings.NewReplacer(
	"with -b host:port or $"+cmdline.BrokersVariable, "with --bootstrap-server",
	"with -b", "with --bootstrap-server",
	"-X ", "the client property ",
)
