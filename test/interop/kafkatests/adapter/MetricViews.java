package kafkatests;

/** Views of the metrics that a Java broker keeps in the JVM. */
public final class MetricViews {
    /** Called when code asks for the JVM's registry of broker metrics. The registry has nothing of Moldau's. */
    public static void registryUsed() {
        String caller = StackWalker.getInstance().walk(frames -> frames.skip(2).findFirst())
            .map(StackWalker.StackFrame::getClassName).orElse("");
        if (caller.matches(".*Test(\\$.*)?")) {
            Evidence.noteMissingInternal("reads broker metrics from the JVM");
        }
    }
}
