package kafkatests;

import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.metadata.DelegationTokenData;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import scala.Option;

/** Views of a node's ACLs, SCRAM credentials and delegation tokens. */
record SecurityViews(Node node) {
    /** Tests set up ACLs through the controller's authorizer. The view sends these changes to the node as requests. */
    @SuppressWarnings("unchecked")
    Object authorizer() throws Exception {
        if (Objects.toString(node.config.originals().get("authorizer.class.name"), "").isEmpty()) {
            return Option.empty();
        }
        Object authorizer = new View(StandardAuthorizer.class)
            .on("withPluginMetrics", () -> null)
            .on("acls", (args, type) -> node.metadata.image().acls().acls().values().stream()
                .map(StandardAcl::toBinding).filter(((AclBindingFilter) args[0])::matches).toList())
            .on("createAcls", (args, type) -> createAcls((List<AclBinding>) args[1]))
            .on("deleteAcls", (args, type) -> deleteAcls((List<AclBindingFilter>) args[1]))
            .build();
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    Object credentialProvider(Class<?> type) throws Exception {
        Object caches = new View(CredentialCache.class)
            .on("cache", (mechanism, cache) -> new View(cache)
                .on("get", (user, credential) -> scramCredential((String) mechanism[0], (String) user[0]))
                .build())
            .build();
        return new View(type).field("credentialCache", caches).build();
    }

    Object tokenCache(Class<?> type) throws Exception {
        return new View(type)
            .on("tokens", () -> node.metadata.image().delegationTokens().tokens().values().stream()
                .map(DelegationTokenData::tokenInformation).toList())
            .build();
    }

    private Object createAcls(List<AclBinding> acls) throws Exception {
        new Client(node).controllerAdmin(admin -> admin.createAcls(acls).all());
        return Collections.nCopies(acls.size(), CompletableFuture.completedFuture(AclCreateResult.SUCCESS));
    }

    private Object deleteAcls(List<AclBindingFilter> filters) throws Exception {
        new Client(node).controllerAdmin(admin -> admin.deleteAcls(filters).all());
        return Collections.nCopies(filters.size(), CompletableFuture.completedFuture(new AclDeleteResult(List.of())));
    }

    private Object scramCredential(String mechanism, String user) throws Exception {
        var credential = node.metadata.image().scram().mechanisms()
            .getOrDefault(ScramMechanism.fromMechanismName(mechanism), Map.of()).get(user);
        return credential == null ? null : credential.toCredential();
    }
}
