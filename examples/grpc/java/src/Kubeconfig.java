import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.TlsChannelCredentials;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.nio.file.Path;
import java.util.Base64;
import tools.jackson.databind.JsonNode;
import tools.jackson.dataformat.yaml.YAMLMapper;

/** The current context of a kubeconfig with embedded certificates, such as `steer kubeconfig` prints. */
record Kubeconfig(JsonNode cluster, JsonNode user, String namespace) {
  static Kubeconfig load() throws IOException {
    Path fallback = Path.of(System.getProperty("user.home"), ".kube", "config");
    Path file = Path.of(System.getenv().getOrDefault("KUBECONFIG", fallback.toString()));
    JsonNode config = new YAMLMapper().readTree(file);
    JsonNode context = entry(config, "context", config.path("current-context").asString());
    return new Kubeconfig(
        entry(config, "cluster", context.path("cluster").asString()),
        entry(config, "user", context.path("user").asString()),
        context.path("namespace").asString("default"));
  }

  ManagedChannel connect() throws IOException {
    var credentials =
        TlsChannelCredentials.newBuilder()
            .trustManager(embedded(cluster, "certificate-authority-data"))
            .keyManager(embedded(user, "client-certificate-data"), embedded(user, "client-key-data"))
            .build();
    String address = URI.create(cluster.path("server").asString()).getAuthority();
    return Grpc.newChannelBuilder(address, credentials).maxInboundMessageSize(64 << 20).build();
  }

  private static JsonNode entry(JsonNode config, String kind, String name) throws IOException {
    for (JsonNode entry : config.path(kind + "s")) {
      if (entry.path("name").asString().equals(name)) {
        return entry.path(kind);
      }
    }
    throw new IOException("the kubeconfig has no " + kind + " named '" + name + "'");
  }

  private static InputStream embedded(JsonNode entry, String field) throws IOException {
    if (!entry.has(field)) {
      throw new IOException("the kubeconfig has no " + field + ": use the output of `steer kubeconfig`");
    }
    return new ByteArrayInputStream(Base64.getDecoder().decode(entry.get(field).asString()));
  }
}
