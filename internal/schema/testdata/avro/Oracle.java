import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import org.apache.avro.*;

/**
 * Reads lines with two schemas that are separated by a tab. For each line, prints the text of both schemas, whether
 * their defaults are valid, and whether each schema can read data written with the other.
 */
public class Oracle {
    public static void main(String[] args) {
        try (var out = new PrintWriter(new OutputStreamWriter(System.out, UTF_8))) {
            new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().forEach(line -> out.print(compare(line.split("\t")) + "\n"));
        }
    }

    static String compare(String[] pair) {
        Schema a, b;
        try {
            a = new Schema.Parser().setValidateDefaults(false).parse(pair[0]);
            b = new Schema.Parser().setValidateDefaults(false).parse(pair[1]);
        } catch (RuntimeException e) {
            return "invalid";
        }
        return a + "\t" + b + "\t" + hasValidDefaults(pair[0]) + "\t" + hasValidDefaults(pair[1]) + "\t" + reads(a, b) + "\t" + reads(b, a);
    }

    static boolean hasValidDefaults(String text) {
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
            return false; // The aliases of one reader field match two fields of the writer.
        }
    }
}
