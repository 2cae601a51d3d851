import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.GenericKubernetesResource;
import io.fabric8.kubernetes.api.model.OwnerReferenceBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.KubernetesClientException;
import io.fabric8.kubernetes.client.dsl.base.ResourceDefinitionContext;
import io.fabric8.kubernetes.client.informers.ResourceEventHandler;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

/** An operator with fabric8's client: it makes a ConfigMap for each Gadget, and says so in its status. */
public final class GadgetOperator {
    private static final BlockingQueue<String> waiting = new LinkedBlockingQueue<>();

    public static void main(String[] arguments) throws Exception {
        var context = new ResourceDefinitionContext.Builder()
            .withGroup("java.example.com").withVersion("v1").withKind("Gadget").withPlural("gadgets")
            .withNamespaced(true).build();
        try (KubernetesClient client = new KubernetesClientBuilder().build()) {
            var gadgets = client.genericKubernetesResources(context);
            var informer = gadgets.inform(new ResourceEventHandler<>() {
                @Override
                public void onAdd(GenericKubernetesResource gadget) {
                    waiting.add(gadget.getMetadata().getName());
                }

                @Override
                public void onUpdate(GenericKubernetesResource before, GenericKubernetesResource gadget) {
                    waiting.add(gadget.getMetadata().getName());
                }

                @Override
                public void onDelete(GenericKubernetesResource gadget, boolean isUnknown) {}
            });
            while (informer.isRunning()) {
                String name = waiting.take();
                try {
                    reconcile(client, gadgets.withName(name).get());
                } catch (KubernetesClientException failure) {
                    System.out.println(name + ", to be tried again: " + failure.getMessage());
                    waiting.add(name);
                    Thread.sleep(500);
                }
            }
        }
        throw new IllegalStateException("the informer has ended");
    }

    private static void reconcile(KubernetesClient client, GenericKubernetesResource gadget) {
        if (gadget == null || gadget.getAdditionalProperties().containsKey("status")) {
            return;
        }
        String name = gadget.getMetadata().getName();
        if (client.configMaps().withName(name).get() == null) {
            var owner = new OwnerReferenceBuilder()
                .withApiVersion(gadget.getApiVersion()).withKind(gadget.getKind())
                .withName(name).withUid(gadget.getMetadata().getUid()).withController(true).build();
            client.resource(new ConfigMapBuilder()
                .withNewMetadata().withName(name).withOwnerReferences(owner).endMetadata()
                .withData(Map.of("made-for", name)).build()).create();
        }
        gadget.setAdditionalProperty("status", Map.of("made", name));
        client.resource(gadget).updateStatus();
    }
}
