package kafkatests;

/**
 * Thrown when a test needs something that exists only inside a Java broker. It is an Error, so that it passes through
 * the retry loops of the tests.
 */
public final class NotApplicable extends Error {
    NotApplicable(String what) {
        super(what);
        Evidence.noteMissingInternal(what);
    }
}
