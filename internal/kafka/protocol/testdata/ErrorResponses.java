import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Scanner;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.requests.AbstractRequest;

/** Reads lines of API key, version and request, and appends the error response of Apache Kafka if it supports them. */
public class ErrorResponses {
    public static void main(String[] args) {
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine();) {
            String[] line = lines.nextLine().split(" ");
            short key = Short.parseShort(line[0]), version = Short.parseShort(line[1]);
            if (!ApiKeys.hasId(key) || !ApiKeys.forId(key).isVersionSupported(version))
                continue;
            var body = new ByteBufferAccessor(ByteBuffer.wrap(HexFormat.of().parseHex(line[2].substring(1))));
            var request = AbstractRequest.parseRequest(ApiKeys.forId(key), version, body).request;
            var response = request.getErrorResponse(0, new PolicyViolationException("no"));
            ByteBuffer answer = MessageUtil.toByteBufferAccessor(response.data(), version).buffer();
            System.out.println(String.join(" ", line) + " x" + HexFormat.of().formatHex(answer.array(), answer.position(), answer.limit()));
        }
    }
}
