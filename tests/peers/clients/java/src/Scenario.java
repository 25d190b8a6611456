import com.google.gson.JsonObject;
import io.kubernetes.client.Copy;
import io.kubernetes.client.PortForward;
import io.kubernetes.client.custom.V1Patch;
import io.kubernetes.client.extended.leaderelection.LeaderElectionConfig;
import io.kubernetes.client.extended.leaderelection.LeaderElector;
import io.kubernetes.client.extended.leaderelection.resourcelock.LeaseLock;
import io.kubernetes.client.informer.ResourceEventHandler;
import io.kubernetes.client.informer.SharedInformerFactory;
import io.kubernetes.client.openapi.ApiClient;
import io.kubernetes.client.openapi.ApiException;
import io.kubernetes.client.openapi.apis.CoreV1Api;
import io.kubernetes.client.openapi.models.V1ConfigMap;
import io.kubernetes.client.openapi.models.V1ObjectMeta;
import io.kubernetes.client.util.Config;
import io.kubernetes.client.util.PatchUtils;
import io.kubernetes.client.util.generic.dynamic.DynamicKubernetesApi;
import io.kubernetes.client.util.generic.dynamic.DynamicKubernetesObject;
import io.kubernetes.client.util.generic.dynamic.Dynamics;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;

/** The scenario of ../README.md with the official Java client. */
public final class Scenario {
  private static String namespace;
  private static ApiClient client;
  private static CoreV1Api core;
  private static DynamicKubernetesApi widgets;

  static void main(String[] arguments) throws Exception {
    namespace = arguments[0];
    client = Config.defaultClient();
    core = new CoreV1Api(client);
    widgets = new DynamicKubernetesApi("example.com", "v1", "widgets", client);

    apply();
    var widget = Dynamics.newFromJson("""
        {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "widget"}, "spec": {"size": 1}}""");
    widget.setMetadata(widget.getMetadata().namespace(namespace));
    widgets.create(widget).throwsApiException();

    if (arguments.length > 1) {
      new Copy(client).copyFileToPod(namespace, "server", "c", Path.of(arguments[1]), Path.of("/tmp/upload"));
      String log = core.readNamespacedPodLog("server", namespace).execute();
      createConfigMap("streams", Map.of("log", log, "response", forwardPort()));
    }

    new Thread(Scenario::campaign).start();
    var factory = new SharedInformerFactory(client);
    var informer = factory.sharedIndexInformerFor(widgets, DynamicKubernetesObject.class, 0, namespace);
    informer.addEventHandler(new Reporter());
    factory.startAllRegisteredInformers();
    for (int number = 1; ; number++) {
      try {
        for (var cached : informer.getIndexer().list()) {
          writeBack(cached);
        }
        createConfigMap("write-" + number, Map.of());
        IO.println("created write-" + number);
      } catch (ApiException | IllegalStateException error) { // the second is the dynamic client's network error
        System.err.println(error);
      }
      Thread.sleep(500);
    }
  }

  private static void apply() throws ApiException {
    var patch = new V1Patch("""
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "applied"}, "data": {"greeting": "hello"}}""");
    var request = core.patchNamespacedConfigMap("applied", namespace, patch).fieldManager("scenario");
    PatchUtils.patch(V1ConfigMap.class, () -> request.buildCall(null), V1Patch.PATCH_FORMAT_APPLY_YAML, client);
  }

  private static void createConfigMap(String name, Map<String, String> data) throws ApiException {
    core.createNamespacedConfigMap(namespace, new V1ConfigMap().metadata(new V1ObjectMeta().name(name)).data(data)).execute();
  }

  private static String forwardPort() throws ApiException, IOException {
    try (var forward = new PortForward(client).forward(namespace, "server", List.of(8080))) {
      var response = forward.getInputStream(8080);
      forward.getOutboundStream(8080).write("GET / HTTP/1.0\r\n\r\n".getBytes());
      return new String(response.readAllBytes());
    }
  }

  private static void writeBack(DynamicKubernetesObject cached) throws ApiException {
    JsonObject widget = cached.getRaw().deepCopy();
    JsonObject spec = widget.getAsJsonObject("spec");
    if (!spec.get("size").equals(spec.get("seen"))) {
      spec.add("seen", spec.get("size"));
      widgets.update(new DynamicKubernetesObject(widget)).throwsApiException();
    }
  }

  private static void campaign() {
    var lock = new LeaseLock(namespace, "leader", "scenario", client);
    var election = new LeaderElectionConfig(lock, Duration.ofSeconds(15), Duration.ofSeconds(10), Duration.ofSeconds(2));
    while (true) {
      try (var elector = new LeaderElector(election)) {
        elector.run(() -> {}, () -> {});
      }
    }
  }

  private static final class Reporter implements ResourceEventHandler<DynamicKubernetesObject> {
    @Override
    public void onAdd(DynamicKubernetesObject widget) {
      IO.println("saw " + widget.getRaw().getAsJsonObject("spec").get("size").getAsInt());
    }

    @Override
    public void onUpdate(DynamicKubernetesObject old, DynamicKubernetesObject widget) {
      onAdd(widget);
    }

    @Override
    public void onDelete(DynamicKubernetesObject widget, boolean finalStateUnknown) {}
  }
}
