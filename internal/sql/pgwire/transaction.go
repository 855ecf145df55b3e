package pgwire

import "context"

// parseTransaction handles BEGIN and the related statements. A session cannot write, and each statement reads the
// latest committed data, so a transaction only keeps portals open and tracks the state that drivers expect.
func (s *session) parseTransaction(st *statement) action {
	wantsSnapshot, isToSavepoint := st.wantsSnapshot(), st.has("TO")
	return func(context.Context, *portal) (string, error) {
		switch {
		case st.verb == "BEGIN" || st.verb == "START":
			if wantsSnapshot {
				s.warnAboutIsolation()
			}
			s.status = inTransaction
			return "BEGIN", nil
		case st.verb == "SAVEPOINT" || st.verb == "RELEASE" || isToSavepoint:
			if s.status == idle {
				return "", errorf(noActiveTransaction, "a savepoint needs a transaction").withHint("run BEGIN first")
			}
			s.status = inTransaction
			return st.verb, nil
		}
		tag := "ROLLBACK"
		if (st.verb == "COMMIT" || st.verb == "END") && s.status != failedTransaction {
			tag = "COMMIT"
		}
		s.status = idle
		s.closePortals()
		return tag, nil
	}
}

func (c *command) wantsSnapshot() bool { return c.has("SERIALIZABLE") || c.has("REPEATABLE") }

func (s *session) warnAboutIsolation() {
	s.warnf("the isolation level stays READ COMMITTED: each statement reads the latest data")
}

// checkTransaction returns an error if the transaction has failed and the statement does not end it.
func (s *session) checkTransaction(st *statement) error {
	switch st.verb {
	case "", "COMMIT", "END", "ROLLBACK", "ABORT":
		return nil
	}
	if s.status == failedTransaction {
		return errorf(inFailedTransaction, "an earlier statement of the transaction has failed").
			withHint("run ROLLBACK")
	}
	return nil
}
