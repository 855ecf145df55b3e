package kafkatests;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import javassist.CannotCompileException;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtMethod;
import javassist.bytecode.AccessFlag;
import javassist.expr.ExprEditor;
import javassist.expr.MethodCall;

/**
 * Writes rewritten copies of a few of Kafka's classes, which go first on the class path. It never changes a test or an
 * assertion. The arguments are the target, moldau or kafka, and the output directory.
 */
public final class Patch {
    /** The methods of the server classes that only return what the constructor was given. */
    private static final Set<String> ACCESSORS = Set.of("sharedServer", "config", "time", "clusterId", "lock",
        "logContext", "configSchema", "bootstrapMetadata", "socketServerFirstBoundPortFuture", "kafkaYammerMetrics",
        "brokerFeatures", "NumFetchSessionCacheShards");

    /** The final classes below org.apache.kafka that have views. A view is a subclass, so they lose that modifier. */
    private static final List<String> FINAL_CLASSES = List.of("controller.QuorumController", "raft.KafkaRaftClient",
        "image.publisher.metrics.SnapshotEmitterMetrics", "server.log.remote.storage.LocalTieredStorage",
        "server.log.remote.storage.LocalTieredStorageHistory", "storage.internals.epoch.LeaderEpochFileCache");

    private final ClassPool pool = ClassPool.getDefault();
    private final Set<CtClass> changed = new HashSet<>();

    public static void main(String[] args) throws Exception {
        Patch patch = new Patch();
        patch.choosePorts();
        patch.skipUnusedKeys();
        patch.reuseKeys();
        patch.useReleasedMetadataVersion();
        patch.skipPluginScans();
        if (args[0].equals("moldau")) {
            patch.replaceServers();
        } else {
            patch.method("kafka.server.SharedServer", "start").insertBefore("kafkatests.Evidence.kafkaStarted();");
        }
        for (CtClass type : patch.changed) {
            type.writeFile(args[1]);
        }
    }

    private void choosePorts() throws Exception {
        method("org.apache.kafka.server.ServerSocketFactory$KafkaServerSocketFactory", "openServerSocket")
            .insertBefore("$2 = kafkatests.Ports.place($2);");
    }

    /** The test kit generates an RSA key for every cluster, which takes longer than most tests. Only TLS needs it. */
    private void skipUnusedKeys() throws Exception {
        method("org.apache.kafka.common.test.KafkaClusterTestKit$Builder", "build").instrument(new ExprEditor() {
            @Override
            public void edit(MethodCall call) throws CannotCompileException {
                if (call.getMethodName().equals("createSslConfig")) {
                    call.replace("if ((brokerSecurityProtocol + controllerSecurityProtocol).indexOf(\"SSL\") >= 0)"
                        + " $_ = $proceed($$); else $_ = new java.util.HashMap();");
                }
            }
        });
    }

    private void reuseKeys() throws Exception {
        method("org.apache.kafka.test.TestSslUtils", "generateKeyPair")
            .insertBefore("if ($1.equals(\"RSA\")) return kafkatests.KeyPool.next();");
    }

    /** The tests default to the metadata version of the next Kafka release, whose format is not final. */
    private void useReleasedMetadataVersion() throws Exception {
        String version = "org.apache.kafka.server.common.MetadataVersion";
        method(version, "latestTesting").setBody("return latestProduction();");
        method("org.apache.kafka.common.test.api.ClusterConfig", "metadataVersion")
            .insertAfter("if (!$_.isProduction()) $_ = " + version + ".latestProduction();");
    }

    /** A Connect worker would read every jar at its start. The manifests of the jars list the same plug-ins. */
    private void skipPluginScans() throws Exception {
        for (String harness : List.of("EmbeddedConnectCluster", "EmbeddedConnectStandalone")) {
            method("org.apache.kafka.connect.util.clusters." + harness, "startConnect")
                .insertBefore("workerProps.putIfAbsent(\"plugin.discovery\", \"service_load\");");
        }
    }

    /** Turns Kafka's server objects into handles of Moldau processes. */
    private void replaceServers() throws Exception {
        Set<String> kept = new HashSet<>(ACCESSORS);
        for (CtMethod logging : pool.get("kafka.utils.Logging").getDeclaredMethods()) {
            kept.add(logging.getName());
        }
        for (String name : List.of("kafka.server.BrokerServer", "kafka.server.ControllerServer")) {
            for (CtMethod method : type(name).getDeclaredMethods()) {
                int kind = method.getMethodInfo().getAccessFlags()
                    & (AccessFlag.PUBLIC | AccessFlag.STATIC | AccessFlag.BRIDGE);
                if (kind == AccessFlag.PUBLIC && !kept.contains(method.getName()) && !method.getName().contains("$")) {
                    redirect(method, "sharedServer()");
                }
            }
        }
        for (String name : List.of("loader", "raftManager", "snapshotEmitter", "controllerServerMetrics")) {
            redirect(method("kafka.server.SharedServer", name), "$0");
        }
        method("kafka.server.BrokerServer", "config").setBody("return kafkatests.BrokerConfig.of(sharedServer());");
        for (String name : FINAL_CLASSES) {
            CtClass type = type("org.apache.kafka." + name);
            type.setModifiers(type.getModifiers() & ~AccessFlag.FINAL);
        }
        method("org.apache.kafka.server.metrics.KafkaYammerMetrics", "defaultRegistry")
            .insertAfter("$_ = kafkatests.MetricViews.registry($_);");
        method("org.apache.kafka.server.metrics.KafkaMetricsGroup", "metricName")
            .insertBefore("kafkatests.MetricViews.rejectCallByTest(\"KafkaMetricsGroup.metricName\");");
        method("org.apache.kafka.server.metrics.KafkaYammerMetrics", "reconfigure")
            .insertBefore("kafkatests.MetricViews.rejectCallByTest(\"KafkaYammerMetrics.reconfigure\");");
    }

    private static void redirect(CtMethod method, String sharedServer) throws CannotCompileException {
        method.setBody("return ($r) kafkatests.ServerViews.call(%s, $0, \"%s\", $args, $type);"
            .formatted(sharedServer, method.getName()));
    }

    private CtMethod method(String className, String name) throws Exception {
        return type(className).getDeclaredMethod(name);
    }

    private CtClass type(String name) throws Exception {
        CtClass type = pool.get(name);
        changed.add(type);
        return type;
    }
}
