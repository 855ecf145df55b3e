package sql

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
)

const shellHelp = `A statement ends with a semicolon and can have several lines. Examples:

  SHOW TOPICS;   SHOW STREAMS;   SHOW TABLES;   SHOW QUERIES;   SHOW FUNCTIONS;
  CREATE STREAM orders (item STRING, quantity INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
  DESCRIBE orders;
  SELECT * FROM orders LIMIT 10;           -- the rows that exist
  SELECT * FROM orders EMIT CHANGES;       -- new rows, until you press Ctrl-C
  SET 'auto.offset.reset' = 'earliest';    -- EMIT CHANGES starts with the oldest row
  RUN SCRIPT 'pipeline.sql';

  Tab            complete a keyword, function, stream, table or column
  Up, Down       recall earlier statements
  Ctrl-C         stop the query, or discard the input
  Ctrl-D, exit   leave the shell`

// runShell reads and runs statements until the user leaves. Standard input and output must be a terminal.
func runShell(ctx context.Context, s *session) error {
	// From here on, Ctrl-C must end only the running statement, and no longer cancel ctx.
	signal.Ignore(os.Interrupt)
	history, err := openHistory(historyPath(s.env))
	if err != nil {
		s.env.Warning("the history will not be saved: " + err.Error())
	}
	names := &completer{client: s.client}
	editor := newEditor(ctx, s.env, history, names)
	s.env.Notef("End each statement with a semicolon. Type help for examples, and exit to leave.")
	for {
		input, err := editor.read()
		if errors.Is(err, io.EOF) {
			return s.env.Printf("")
		}
		if err != nil {
			return err
		}
		switch shellCommand(input) {
		case "exit":
			return nil
		case "help":
			s.env.Notef("%s", shellHelp)
			continue
		}
		if err := history.record(input); err != nil {
			s.env.Warning("the history will not be saved: " + err.Error())
		}
		s.isAnnounced = false
		s.runInterruptibly(ctx, input)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		names.forget()
	}
}

// runInterruptibly runs the input of the shell until it ends or the user presses Ctrl-C, and reports its error.
func (s *session) runInterruptibly(ctx context.Context, input string) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	// Ignore the signal before stop would restore its default action, so that a second Ctrl-C cannot end the shell.
	defer signal.Ignore(os.Interrupt)
	switch err := s.runScript(ctx, script{text: input}); {
	case err == nil:
	case ctx.Err() != nil:
		s.env.Notef("\rInterrupted.") // This overwrites the ^C that the terminal has echoed.
	default:
		s.env.Report(err)
	}
}

// shellCommand returns "exit" or "help" if the input is one of the commands that need no semicolon, and otherwise "".
func shellCommand(input string) string {
	switch strings.ToLower(strings.Trim(input, "; \t\n")) {
	case "exit", "quit", `\q`:
		return "exit"
	case "help", "?", `\?`:
		return "help"
	}
	return ""
}
