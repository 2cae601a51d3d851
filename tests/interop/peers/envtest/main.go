// A typical controller test: envtest starts the binaries in KUBEBUILDER_ASSETS and installs a
// CRD and a webhook, and a manager reconciles.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

const timeout = 20 * time.Second

var kind = schema.GroupVersionKind{Group: "interop.kvstore.test", Version: "v1", Kind: "Greeting"}

func main() {
	log.SetLogger(zap.New(zap.WriteTo(os.Stderr), zap.UseDevMode(true)))
	if err := run(); err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
	fmt.Println("envtest was content")
}

func run() (failure error) {
	environment := &envtest.Environment{
		CRDDirectoryPaths:     []string{os.Args[1]},
		ErrorIfCRDPathMissing: true,
		WebhookInstallOptions: envtest.WebhookInstallOptions{
			MutatingWebhooks: []*admissionv1.MutatingWebhookConfiguration{greetingWebhook()},
		},
	}
	begin := time.Now()
	config, err := environment.Start()
	if err != nil {
		return fmt.Errorf("start: %w", err)
	}
	fmt.Println("started after", time.Since(begin).Round(time.Millisecond))
	defer func() {
		begin := time.Now()
		failure = errors.Join(failure, environment.Stop())
		fmt.Println("stopped after", time.Since(begin).Round(time.Millisecond))
	}()

	ctx, cancel := context.WithCancel(context.Background())
	ended, err := startManager(ctx, config, &environment.WebhookInstallOptions)
	if err != nil {
		cancel()
		return fmt.Errorf("manager: %w", err)
	}
	defer func() {
		cancel()
		failure = errors.Join(failure, <-ended)
	}()
	if err := reconciled(ctx, config); err != nil {
		return err
	}
	if err := limited(ctx, environment); err != nil {
		return err
	}
	return listedByKubectl(environment)
}

// The webhook sets a default, and the reconciler writes the status.
func reconciled(ctx context.Context, config *rest.Config) error {
	api, err := client.New(config, client.Options{})
	if err != nil {
		return err
	}
	greeting := newGreeting()
	greeting.SetNamespace("default")
	greeting.SetName("first")
	greeting.Object["spec"] = map[string]any{"to": "World"}
	// The webhook's server starts listening with the manager.
	err = wait.PollUntilContextTimeout(ctx, 50*time.Millisecond, timeout, true,
		func(ctx context.Context) (bool, error) {
			err := api.Create(ctx, greeting)
			if apierrors.IsInternalError(err) {
				return false, nil
			}
			return err == nil, err
		})
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	text := ""
	err = wait.PollUntilContextTimeout(ctx, 20*time.Millisecond, timeout, true,
		func(ctx context.Context) (bool, error) {
			err := api.Get(ctx, client.ObjectKeyFromObject(greeting), greeting)
			text, _, _ = unstructured.NestedString(greeting.Object, "status", "text")
			return text != "", err
		})
	if err != nil {
		return fmt.Errorf("reconciled: %w", err)
	}
	if text != "Hello, World" {
		return fmt.Errorf("the status says %q", text)
	}
	return nil
}

// A user that envtest adds has only the permissions that it is granted.
func limited(ctx context.Context, environment *envtest.Environment) error {
	user, err := environment.AddUser(envtest.User{Name: "guest", Groups: []string{"guests"}}, nil)
	if err != nil {
		return err
	}
	api, err := client.New(user.Config(), client.Options{})
	if err != nil {
		return err
	}
	if err := api.List(ctx, &corev1.SecretList{}); !apierrors.IsForbidden(err) {
		return fmt.Errorf("a guest who lists secrets gets: %v", err)
	}
	return nil
}

func listedByKubectl(environment *envtest.Environment) error {
	out, problems, err := environment.ControlPlane.KubeCtl().Run("get", "greetings", "-o", "name")
	if err != nil {
		return fmt.Errorf("kubectl: %w: %v", err, problems)
	}
	if got := fmt.Sprint(out); got != "greeting.interop.kvstore.test/first\n" {
		return fmt.Errorf("kubectl lists %q", got)
	}
	return nil
}

func startManager(
	ctx context.Context, config *rest.Config, hooks *envtest.WebhookInstallOptions,
) (<-chan error, error) {
	manager, err := ctrl.NewManager(config, ctrl.Options{
		Scheme:         scheme.Scheme,
		Metrics:        server.Options{BindAddress: "0"},
		LeaderElection: true, LeaderElectionID: "greeter", LeaderElectionNamespace: "default",
		LeaderElectionReleaseOnCancel: true,
		WebhookServer: webhook.NewServer(webhook.Options{
			Host: hooks.LocalServingHost, Port: hooks.LocalServingPort, CertDir: hooks.LocalServingCertDir,
		}),
	})
	if err != nil {
		return nil, err
	}
	manager.GetWebhookServer().Register("/greet", &webhook.Admission{Handler: admission.HandlerFunc(
		func(context.Context, admission.Request) admission.Response {
			return admission.Patched("", webhook.JSONPatchOp{
				Operation: "add", Path: "/spec/words", Value: "Hello",
			})
		})})
	api := manager.GetClient()
	err = ctrl.NewControllerManagedBy(manager).For(newGreeting()).Complete(reconcile(api))
	if err != nil {
		return nil, err
	}
	ended := make(chan error, 1)
	go func() { ended <- manager.Start(ctx) }()
	return ended, nil
}

func reconcile(api client.Client) reconciler {
	return func(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
		greeting := newGreeting()
		if err := api.Get(ctx, request.NamespacedName, greeting); err != nil {
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		words, _, _ := unstructured.NestedString(greeting.Object, "spec", "words")
		to, _, _ := unstructured.NestedString(greeting.Object, "spec", "to")
		greeting.Object["status"] = map[string]any{"text": words + ", " + to}
		return ctrl.Result{}, api.Status().Update(ctx, greeting)
	}
}

type reconciler func(context.Context, ctrl.Request) (ctrl.Result, error)

func (f reconciler) Reconcile(ctx context.Context, r ctrl.Request) (ctrl.Result, error) {
	return f(ctx, r)
}

func newGreeting() *unstructured.Unstructured {
	greeting := &unstructured.Unstructured{}
	greeting.SetGroupVersionKind(kind)
	return greeting
}

func greetingWebhook() *admissionv1.MutatingWebhookConfiguration {
	path, none, fail := "/greet", admissionv1.SideEffectClassNone, admissionv1.Fail
	return &admissionv1.MutatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "greeter"},
		Webhooks: []admissionv1.MutatingWebhook{{
			Name:                    "greet.interop.kvstore.test",
			AdmissionReviewVersions: []string{"v1"},
			SideEffects:             &none,
			FailurePolicy:           &fail,
			ClientConfig: admissionv1.WebhookClientConfig{
				Service: &admissionv1.ServiceReference{Namespace: "default", Name: "greeter", Path: &path},
			},
			Rules: []admissionv1.RuleWithOperations{{
				Operations: []admissionv1.OperationType{admissionv1.Create},
				Rule: admissionv1.Rule{
					APIGroups: []string{kind.Group}, APIVersions: []string{"v1"}, Resources: []string{"greetings"},
				},
			}},
		}},
	}
}
