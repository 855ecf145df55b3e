import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import org.apache.avro.*;

/** Reads lines of two schemas with a tab between; writes their texts, whether their defaults fit, and whether each reads the other. */
public class Oracle {
    public static void main(String[] args) {
        try (var out = new PrintWriter(new OutputStreamWriter(System.out, UTF_8))) {
            new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().forEach(line -> out.print(judge(line.split("\t")) + "\n"));
        }
    }

    static String judge(String[] pair) {
        Schema a, b;
        try {
            a = new Schema.Parser().setValidateDefaults(false).parse(pair[0]);
            b = new Schema.Parser().setValidateDefaults(false).parse(pair[1]);
        } catch (RuntimeException e) {
            return "invalid";
        }
        return a + "\t" + b + "\t" + fits(pair[0]) + "\t" + fits(pair[1]) + "\t" + reads(a, b) + "\t" + reads(b, a);
    }

    static boolean fits(String text) {
        try {
            return new Schema.Parser().parse(text) != null;
        } catch (RuntimeException e) {
            return false;
        }
    }

    static boolean reads(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty();
        } catch (RuntimeException e) {
            return false; // A field's aliases name two of the writer's.
        }
    }
}
