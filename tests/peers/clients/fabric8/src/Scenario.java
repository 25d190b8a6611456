import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.GenericKubernetesResource;
import io.fabric8.kubernetes.api.model.GenericKubernetesResourceBuilder;
import io.fabric8.kubernetes.client.ConfigBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.KubernetesClientException;
import io.fabric8.kubernetes.client.dsl.PodResource;
import io.fabric8.kubernetes.client.extended.leaderelection.LeaderCallbacks;
import io.fabric8.kubernetes.client.extended.leaderelection.LeaderElectionConfigBuilder;
import io.fabric8.kubernetes.client.extended.leaderelection.resourcelock.LeaseLock;
import io.fabric8.kubernetes.client.informers.ResourceEventHandler;
import java.io.IOException;
import java.net.InetAddress;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/** The scenario of ../README.md with fabric8's client. */
public final class Scenario {
  // On a busy machine, loading a model's classes can take longer than the default timeout of 10 seconds.
  private static final KubernetesClient client = new KubernetesClientBuilder()
      .withConfig(new ConfigBuilder().withRequestTimeout(60_000).build())
      .build();
  private static String namespace;

  static void main(String[] arguments) throws Exception {
    namespace = arguments[0];
    client.resource(configMap("applied", Map.of("greeting", "hello"))).fieldManager("scenario").serverSideApply();

    var widgets = client.genericKubernetesResources("example.com/v1", "Widget").inNamespace(namespace);
    var widget = new GenericKubernetesResourceBuilder()
        .withApiVersion("example.com/v1")
        .withKind("Widget")
        .withNewMetadata().withName("widget").endMetadata()
        .addToAdditionalProperties("spec", Map.of("size", 1))
        .build();
    widgets.resource(widget).create();

    if (arguments.length > 1) {
      PodResource pod = client.pods().inNamespace(namespace).withName("server");
      if (!pod.file("/tmp/upload").upload(Path.of(arguments[1]))) {
        throw new IOException("the upload failed");
      }
      client.resource(configMap("streams", Map.of("log", pod.getLog(), "response", forwardPort(pod)))).create();
    }

    new Thread(Scenario::campaign).start();
    var informer = widgets.inform(new Reporter());
    for (int number = 1; ; number++) {
      try {
        informer.getStore().list().forEach(Scenario::writeBack);
        client.resource(configMap("write-" + number, Map.of())).create();
        IO.println("created write-" + number);
      } catch (KubernetesClientException error) {
        System.err.println(error);
      }
      Thread.sleep(500);
    }
  }

  private static ConfigMap configMap(String name, Map<String, String> data) {
    return new ConfigMapBuilder()
        .withNewMetadata().withNamespace(namespace).withName(name).endMetadata()
        .withData(data)
        .build();
  }

  private static String forwardPort(PodResource pod) throws IOException {
    try (var forward = pod.portForward(8080, InetAddress.getByName("127.0.0.1"), 0);
        var page = URI.create("http://127.0.0.1:" + forward.getLocalPort()).toURL().openStream()) {
      return new String(page.readAllBytes());
    }
  }

  private static void writeBack(GenericKubernetesResource cached) {
    Map<String, Object> spec = new HashMap<>(cached.<Map<String, Object>>get("spec"));
    if (!spec.get("size").equals(spec.get("seen"))) {
      spec.put("seen", spec.get("size"));
      client.resource(new GenericKubernetesResourceBuilder(cached).addToAdditionalProperties("spec", spec).build()).update();
    }
  }

  private static void campaign() {
    var election = new LeaderElectionConfigBuilder()
        .withName("scenario")
        .withLock(new LeaseLock(namespace, "leader", "scenario"))
        .withLeaseDuration(Duration.ofSeconds(15))
        .withRenewDeadline(Duration.ofSeconds(10))
        .withRetryPeriod(Duration.ofSeconds(2))
        .withLeaderCallbacks(new LeaderCallbacks(() -> {}, () -> {}, _ -> {}))
        .build();
    while (true) {
      client.leaderElector().withConfig(election).build().run();
    }
  }

  private static final class Reporter implements ResourceEventHandler<GenericKubernetesResource> {
    @Override
    public void onAdd(GenericKubernetesResource widget) {
      IO.println("saw " + widget.get("spec", "size"));
    }

    @Override
    public void onUpdate(GenericKubernetesResource old, GenericKubernetesResource widget) {
      onAdd(widget);
    }

    @Override
    public void onDelete(GenericKubernetesResource widget, boolean finalStateUnknown) {}
  }
}
