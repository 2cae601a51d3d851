import io.fabric8.kubeapitest.KubeAPIServer;
import io.fabric8.kubeapitest.KubeAPIServerConfigBuilder;
import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.client.Config;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import java.util.Map;

/** Starts the binaries as `@EnableKubeAPIServer` does for a test, and sends requests to them. */
public final class Started {
    public static void main(String[] arguments) {
        KubeAPIServer server =
                new KubeAPIServer(
                        KubeAPIServerConfigBuilder.anAPIServerConfig()
                                .withTestDir(arguments[0])
                                .withOfflineMode(true)
                                .build());
        server.start();
        Config config = Config.fromKubeconfig(server.getKubeConfigYaml());
        try (KubernetesClient client = new KubernetesClientBuilder().withConfig(config).build()) {
            ConfigMap sent =
                    new ConfigMapBuilder()
                            .withNewMetadata()
                            .withName("a")
                            .withNamespace("default")
                            .endMetadata()
                            .addToData("x", "1")
                            .build();
            client.resource(sent).create();
            ConfigMap found = client.configMaps().inNamespace("default").withName("a").get();
            if (!found.getData().equals(Map.of("x", "1"))) {
                throw new AssertionError(found);
            }
        } finally {
            server.stop();
        }
        System.out.println("kube-api-test was content");
    }
}
