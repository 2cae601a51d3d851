import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.GenericKubernetesResource;
import io.fabric8.kubernetes.api.model.GenericKubernetesResourceBuilder;
import io.fabric8.kubernetes.api.model.apiextensions.v1.CustomResourceDefinition;
import io.fabric8.kubernetes.api.model.apiextensions.v1.CustomResourceDefinitionBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.Watcher;
import io.fabric8.kubernetes.client.WatcherException;
import io.fabric8.kubernetes.client.dsl.base.ResourceDefinitionContext;
import io.fabric8.kubernetes.client.informers.ResourceEventHandler;
import io.fabric8.kubernetes.client.informers.SharedIndexInformer;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** A Java operator: it watches, runs an informer on a custom resource, and writes its status. */
public final class Operator {
    private static final BlockingQueue<String> told = new LinkedBlockingQueue<>();

    public static void main(String[] arguments) throws Exception {
        try (KubernetesClient client = new KubernetesClientBuilder().build()) {
            watch(client);
            reconcile(client);
        }
        System.out.println("the operator was told of everything");
        System.exit(0);
    }

    private static void expect(String wanted) throws InterruptedException {
        String found = told.poll(30, TimeUnit.SECONDS);
        if (!wanted.equals(found)) {
            throw new IllegalStateException("expected " + wanted + ", was told " + found);
        }
    }

    private static void watch(KubernetesClient client) throws Exception {
        var maps = client.configMaps();
        try (var watch = maps.withLabel("watched").watch(new Watcher<ConfigMap>() {
            @Override
            public void eventReceived(Action action, ConfigMap map) {
                told.add(action + " " + map.getData());
            }

            @Override
            public void onClose(WatcherException cause) {
                told.add("closed by " + cause);
            }
        })) {
            ConfigMap map = new ConfigMapBuilder()
                .withNewMetadata().withName("a").addToLabels("watched", "yes").endMetadata()
                .withData(Map.of("x", "1")).build();
            maps.resource(map).create();
            expect("ADDED {x=1}");
            maps.withName("a").edit(one -> new ConfigMapBuilder(one).withData(Map.of("x", "2")).build());
            expect("MODIFIED {x=2}");
            maps.withName("a").delete();
            expect("DELETED {x=2}");
        }
    }

    private static void reconcile(KubernetesClient client) throws Exception {
        CustomResourceDefinition definition = new CustomResourceDefinitionBuilder()
            .withNewMetadata().withName("gadgets.java.example.com").endMetadata()
            .withNewSpec().withGroup("java.example.com").withScope("Namespaced")
            .withNewNames().withPlural("gadgets").withKind("Gadget").endNames()
            .addNewVersion().withName("v1").withServed(true).withStorage(true)
            .withNewSubresources().withNewStatus().endStatus().endSubresources()
            .withNewSchema().withNewOpenAPIV3Schema().withType("object")
            .withXKubernetesPreserveUnknownFields(true).endOpenAPIV3Schema().endSchema()
            .endVersion().endSpec().build();
        client.resource(definition).create();
        client.resource(definition).waitUntilCondition(
            one -> one.getStatus() != null && one.getStatus().getConditions().stream().anyMatch(
                condition -> "Established".equals(condition.getType()) && "True".equals(condition.getStatus())),
            30, TimeUnit.SECONDS);
        var context = new ResourceDefinitionContext.Builder()
            .withGroup("java.example.com").withVersion("v1").withKind("Gadget").withPlural("gadgets")
            .withNamespaced(true).build();
        var gadgets = client.genericKubernetesResources(context);
        try (SharedIndexInformer<GenericKubernetesResource> informer = gadgets.inform(
            new ResourceEventHandler<>() {
                @Override
                public void onAdd(GenericKubernetesResource gadget) {
                    gadget.setAdditionalProperty("status", Map.of("seen", List.of(true)));
                    gadgets.resource(gadget).updateStatus();
                }

                @Override
                public void onUpdate(GenericKubernetesResource before, GenericKubernetesResource gadget) {
                    told.add("updated " + gadget.getAdditionalProperties().get("status"));
                }

                @Override
                public void onDelete(GenericKubernetesResource gadget, boolean isUnknown) {
                    told.add("deleted " + gadget.getMetadata().getName());
                }
            })) {
            GenericKubernetesResource gadget = new GenericKubernetesResourceBuilder()
                .withApiVersion("java.example.com/v1").withKind("Gadget")
                .withNewMetadata().withName("a").endMetadata().build();
            gadgets.resource(gadget).create();
            expect("updated {seen=[true]}");
            gadgets.withName("a").delete();
            expect("deleted a");
        }
        client.resource(definition).delete();
    }
}
