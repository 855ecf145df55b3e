import java.io.BufferedInputStream;
import java.io.BufferedOutputStream;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.kafka.common.utils.Exit;

/** Runs Apache Kafka's tools one after another in one JVM. runner.go describes the protocol. */
public class ToolRunner {
    /** Unwinds the stack of a tool that has asked to exit. */
    static final class Exited extends Error {}

    /** Captures a standard stream. Output is dropped while the tool unwinds, because a real JVM would have exited. */
    static final class Capture extends ByteArrayOutputStream {
        @Override
        public synchronized void write(int b) {
            if (!unwinding) super.write(b);
        }

        @Override
        public synchronized void write(byte[] b, int offset, int length) {
            if (!unwinding) super.write(b, offset, length);
        }
    }

    // The streams are never replaced, because Scala's Console keeps the first ones that it sees.
    static final Capture stdout = new Capture();
    static final Capture stderr = new Capture();
    static final List<Runnable> shutdownHooks = new CopyOnWriteArrayList<>();
    static volatile boolean unwinding;
    static volatile int exitCode;

    public static void main(String[] ignored) throws Exception {
        DataInputStream requests = new DataInputStream(new BufferedInputStream(System.in));
        DataOutputStream responses = new DataOutputStream(new BufferedOutputStream(System.out));
        Exit.setExitProcedure(ToolRunner::exit);
        Exit.setHaltProcedure(ToolRunner::exit);
        Exit.setShutdownHookAdder((name, hook) -> shutdownHooks.add(hook));
        System.setOut(unclosable(stdout));
        System.setErr(unclosable(stderr));
        while (requests.read() >= 0) {
            String mainClass = readString(requests);
            System.setIn(new ByteArrayInputStream(requests.readNBytes(requests.readInt())));
            String[] args = new String[requests.readInt()];
            for (int i = 0; i < args.length; i++) args[i] = readString(requests);
            run(mainClass, args);
            responses.writeInt(exitCode);
            for (Capture stream : List.of(stdout, stderr)) {
                byte[] bytes = stream.toByteArray();
                responses.writeInt(bytes.length);
                responses.write(bytes);
            }
            responses.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    static void run(String mainClass, String[] args) throws ReflectiveOperationException {
        stdout.reset();
        stderr.reset();
        shutdownHooks.clear();
        exitCode = 0;
        Method main = Class.forName(mainClass).getMethod("main", String[].class);
        main.setAccessible(true);
        try {
            main.invoke(null, (Object) args);
        } catch (InvocationTargetException e) {
            if (!unwinding) {
                System.err.print("Exception in thread \"main\" ");
                e.getCause().printStackTrace();
                exitCode = 1;
            }
        }
        unwinding = false;
        for (Runnable hook : shutdownHooks) {
            try {
                hook.run();
            } catch (RuntimeException e) {
                e.printStackTrace();
            }
        }
    }

    static void exit(int code, String message) {
        if (!unwinding) exitCode = code;
        unwinding = true;
        throw new Exited();
    }

    static PrintStream unclosable(Capture capture) {
        return new PrintStream(capture, true, StandardCharsets.UTF_8) {
            @Override
            public void close() {}
        };
    }

    static String readString(DataInputStream in) throws IOException {
        return new String(in.readNBytes(in.readInt()), StandardCharsets.UTF_8);
    }
}
