package kafkatests;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.NotFoundException;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;

/** Prints the class and the name of each test method in a jar that can start a cluster, with a tab between them. */
public final class Catalog {
    /** Matches the class files whose tests can all start a cluster. */
    private static final Pattern HARNESS = Pattern.compile(
        "QuorumTestHarness|KafkaClusterTestKit|EmbeddedKafkaCluster|EmbeddedConnect");

    /** Matches the annotations that start a cluster for one method. */
    private static final Pattern ANNOTATION = Pattern.compile("test.api.Cluster(Test|Template)");

    public static void main(String[] args) throws Exception {
        for (String name : classesIn(args[0])) {
            for (String method : clusterTests(name)) {
                System.out.println(name + "\t" + method);
            }
        }
    }

    private static List<String> classesIn(String path) throws IOException {
        try (JarFile jar = new JarFile(path)) {
            return jar.stream().map(JarEntry::getName).filter(name -> name.endsWith(".class"))
                .map(name -> name.replace(".class", "").replace('/', '.')).sorted().toList();
        }
    }

    private static Set<String> clusterTests(String name) throws Exception {
        Set<String> methods = new TreeSet<>();
        boolean allMethods = mentions(name, HARNESS);
        if (!allMethods && !mentions(name, ANNOTATION)) {
            return methods;
        }
        TestPlan plan = Worker.LAUNCHER.discover(Worker.request(List.of(DiscoverySelectors.selectClass(name))).build());
        for (TestIdentifier root : plan.getRoots()) {
            for (TestIdentifier test : plan.getDescendants(root)) {
                if (test.getSource().orElse(null) instanceof MethodSource source && source.getClassName().equals(name)
                    && (allMethods || isAnnotated(source))) {
                    methods.add(source.getMethodName());
                }
            }
        }
        return methods;
    }

    private static boolean isAnnotated(MethodSource source) {
        return Stream.of(source.getJavaMethod().getAnnotations())
            .anyMatch(a -> ANNOTATION.matcher(a.annotationType().getName()).find());
    }

    /** Reports whether the file of a class, of a superclass or of an enclosing class matches the pattern. */
    private static boolean mentions(String name, Pattern pattern) throws IOException, NotFoundException {
        if (name == null || !name.contains("kafka")) {
            return false;
        }
        try (InputStream file = ClassLoader.getSystemResourceAsStream(name.replace('.', '/') + ".class")) {
            if (file == null) {
                return false;
            }
            if (pattern.matcher(new String(file.readAllBytes(), StandardCharsets.ISO_8859_1)).find()) {
                return true;
            }
        }
        CtClass type = ClassPool.getDefault().get(name);
        boolean nested = type.hasAnnotation("org.junit.jupiter.api.Nested");
        return mentions(type.getClassFile2().getSuperclass(), pattern)
            || nested && mentions(type.getDeclaringClass().getName(), pattern);
    }
}
