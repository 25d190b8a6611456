package main

import (
	"context"
	"testing"
	"time"

	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
)

func init() {
	ctrl.SetLogger(zap.New())
	SetDefaultEventuallyTimeout(time.Minute)
}

// start runs an API server and the operator until the test ends.
func start(t *testing.T) client.Client {
	g := NewWithT(t)
	environment := &envtest.Environment{CRDDirectoryPaths: []string{"crd.yaml"}, ErrorIfCRDPathMissing: true}
	server, err := environment.Start()
	g.Expect(err).NotTo(HaveOccurred())
	t.Cleanup(func() { g.Expect(environment.Stop()).To(Succeed()) })

	// Each test registers a controller of the same name.
	options := ctrl.Options{Controller: config.Controller{SkipNameValidation: new(true)}}
	stopped := make(chan error)
	go func() { stopped <- run(t.Context(), server, options) }()
	t.Cleanup(func() { g.Expect(<-stopped).To(Succeed()) })

	api, err := client.New(server, client.Options{Scheme: newScheme()})
	g.Expect(err).NotTo(HaveOccurred())
	return api
}

func newWebsite() *Website {
	return &Website{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "shop"},
		Spec:       WebsiteSpec{Image: "shop:1", Replicas: 2},
	}
}

// readyImage returns a function for Eventually.
func readyImage(ctx context.Context, api client.Client, website *Website) func() (string, error) {
	return func() (string, error) {
		err := api.Get(ctx, client.ObjectKeyFromObject(website), website)
		return website.Status.ReadyImage, err
	}
}

// Nothing acts on the Deployment, so the test writes its status. It also passes on the real envtest.
func TestStatusFollowsDeployment(t *testing.T) {
	t.Setenv("STEERSMAN_ENVTEST_CONTROLLERS", "false")
	g := NewWithT(t)
	ctx := t.Context()
	api := start(t)
	website := newWebsite()
	g.Expect(api.Create(ctx, website)).To(Succeed())

	deployment := &appsv1.Deployment{}
	g.Eventually(func() error { return api.Get(ctx, client.ObjectKeyFromObject(website), deployment) }).Should(Succeed())
	g.Expect(deployment.Spec.Replicas).To(HaveValue(BeEquivalentTo(2)))
	g.Expect(readyImage(ctx, api, website)()).To(BeEmpty())

	deployment.Status = appsv1.DeploymentStatus{
		ObservedGeneration: deployment.Generation,
		Replicas:           2,
		UpdatedReplicas:    2,
		ReadyReplicas:      2,
		AvailableReplicas:  2,
	}
	g.Expect(api.Status().Update(ctx, deployment)).To(Succeed())
	g.Eventually(readyImage(ctx, api, website)).Should(Equal("shop:1"))
}

// The variable starts Steersman's controllers and a simulated node. The real envtest has neither.
func TestRolloutAndGarbageCollection(t *testing.T) {
	t.Setenv("STEERSMAN_ENVTEST_CONTROLLERS", "true")
	g := NewWithT(t)
	ctx := t.Context()
	api := start(t)
	pods := func() ([]corev1.Pod, error) {
		list := &corev1.PodList{}
		err := api.List(ctx, list, client.InNamespace("default"))
		return list.Items, err
	}
	website := newWebsite()
	g.Expect(api.Create(ctx, website)).To(Succeed())
	g.Eventually(readyImage(ctx, api, website)).Should(Equal("shop:1"))

	website.Spec.Image = "shop:2"
	g.Expect(api.Update(ctx, website)).To(Succeed())
	g.Eventually(readyImage(ctx, api, website)).Should(Equal("shop:2"))
	runsNewImage := HaveField("Spec.Containers", ConsistOf(HaveField("Image", "shop:2")))
	g.Eventually(pods).Should(ConsistOf(runsNewImage, runsNewImage))

	g.Expect(api.Delete(ctx, website)).To(Succeed())
	g.Eventually(pods).Should(BeEmpty())
	g.Expect(api.Get(ctx, client.ObjectKeyFromObject(website), &appsv1.Deployment{})).To(MatchError(errors.IsNotFound, "NotFound"))
}
