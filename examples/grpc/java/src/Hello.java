import com.google.protobuf.ByteString;
import io.grpc.Deadline;
import io.grpc.ManagedChannel;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import io.steersman.v1.CreateRequest;
import io.steersman.v1.DeleteRequest;
import io.steersman.v1.LogsRequest;
import io.steersman.v1.Object; // hides java.lang.Object; a wildcard import would be ambiguous
import io.steersman.v1.ObjectsGrpc;
import io.steersman.v1.Status;
import io.steersman.v1.StreamsGrpc;
import io.steersman.v1.Type;
import io.steersman.v1.WatchEvent;
import io.steersman.v1.WatchRequest;
import java.io.IOException;
import java.util.concurrent.TimeUnit;
import tools.jackson.databind.ObjectMapper;

/** Runs a pod through Steersman's gRPC API, prints its log, and deletes it. */
public final class Hello {
  private static final Type PODS = Type.newBuilder().setResource("pods").build();
  private static final String MANIFEST =
      """
      {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"generateName": "hello-"},
        "spec": {
          "restartPolicy": "Never",
          "containers": [{"name": "hello", "image": "%s", "command": ["echo", "Hello from Java"]}]
        }
      }
      """;

  private final ObjectsGrpc.ObjectsBlockingStub objects;
  private final StreamsGrpc.StreamsBlockingStub streams;
  private final String namespace;

  private Hello(ManagedChannel channel, String namespace) {
    Deadline deadline = Deadline.after(2, TimeUnit.MINUTES);
    this.objects = ObjectsGrpc.newBlockingStub(channel).withDeadline(deadline);
    this.streams = StreamsGrpc.newBlockingStub(channel).withDeadline(deadline);
    this.namespace = namespace;
  }

  public static void main(String[] args) throws IOException, InterruptedException {
    Kubeconfig config = Kubeconfig.load();
    ManagedChannel channel = config.connect();
    try {
      new Hello(channel, config.namespace()).run();
    } finally {
      channel.shutdownNow().awaitTermination(5, TimeUnit.SECONDS);
    }
  }

  private void run() throws IOException {
    try {
      create(""); // a pod without an image is invalid
    } catch (StatusRuntimeException error) {
      Status status = statusOf(error);
      if (!status.getReason().equals("Invalid")) {
        throw error;
      }
      for (Status.StatusCause cause : status.getCausesList()) {
        IO.println("refused: " + cause.getField() + ": " + cause.getReason());
      }
    }

    Object pod = create("busybox");
    IO.println("created: " + pod.getName());
    try {
      IO.println("finished: " + waitUntilFinished(pod));
      var logs = LogsRequest.newBuilder().setNamespace(namespace).setPod(pod.getName()).build();
      streams.logs(logs).forEachRemaining(part -> IO.print(part.getData().toStringUtf8()));
    } finally {
      objects.delete(DeleteRequest.newBuilder().setType(PODS).setNamespace(namespace).setName(pod.getName()).build());
    }
  }

  private Object create(String image) {
    var pod = Object.newBuilder().setJson(ByteString.copyFromUtf8(MANIFEST.formatted(image)));
    var response = objects.create(CreateRequest.newBuilder().setNamespace(namespace).setObject(pod).build());
    response.getWarningsList().forEach(warning -> System.err.println("Warning: " + warning));
    return response.getObject();
  }

  /** Watches from the revision of the creation, so that no change is missed. Returns the last phase. */
  private String waitUntilFinished(Object pod) throws IOException {
    var request =
        WatchRequest.newBuilder()
            .setType(PODS)
            .setNamespace(namespace)
            .setFieldSelector("metadata.name=" + pod.getName())
            .setRevision(pod.getRevision());
    var json = new ObjectMapper();
    var responses = objects.watch(request.build());
    while (responses.hasNext()) {
      for (WatchEvent event : responses.next().getEventsList()) {
        String phase = json.readTree(event.getObject().getJson().newInput()).at("/status/phase").asString();
        if (phase.equals("Succeeded") || phase.equals("Failed")) {
          return phase;
        }
      }
    }
    throw new IOException("the watch ended before the pod finished");
  }

  /** Returns Kubernetes' Status. It is empty for an error of the connection. */
  private static Status statusOf(StatusRuntimeException error) throws IOException {
    for (var detail : StatusProto.fromThrowable(error).getDetailsList()) {
      if (detail.is(Status.class)) {
        return detail.unpack(Status.class);
      }
    }
    return Status.getDefaultInstance();
  }
}
