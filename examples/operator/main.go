// An operator that runs a Deployment for each Website. To run its tests on Steersman:
//
//	eval "$(steer envtest)"
//	go test .
package main

import (
	"context"
	"log"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func main() {
	ctrl.SetLogger(zap.New())
	if err := run(ctrl.SetupSignalHandler(), ctrl.GetConfigOrDie(), ctrl.Options{}); err != nil {
		log.Fatal(err)
	}
}

// run runs the operator until the context ends.
func run(ctx context.Context, config *rest.Config, options ctrl.Options) error {
	options.Scheme = newScheme()
	options.Metrics = server.Options{BindAddress: "0"} // no metrics port
	manager, err := ctrl.NewManager(config, options)
	if err != nil {
		return err
	}
	err = ctrl.NewControllerManagedBy(manager).
		For(&Website{}).
		Owns(&appsv1.Deployment{}).
		Complete(reconcile.AsReconciler(manager.GetClient(), reconciler{manager.GetClient()}))
	if err != nil {
		return err
	}
	return manager.Start(ctx)
}

type reconciler struct {
	client.Client
}

// Reconcile creates or updates the Deployment. The garbage collector deletes it with its Website.
func (r reconciler) Reconcile(ctx context.Context, website *Website) (ctrl.Result, error) {
	deployment := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: website.Namespace, Name: website.Name}}
	_, err := ctrl.CreateOrUpdate(ctx, r.Client, deployment, func() error {
		configure(deployment, website)
		return ctrl.SetControllerReference(website, deployment, r.Scheme())
	})
	if err != nil || !isRolledOut(deployment) || website.Status.ReadyImage == website.Spec.Image {
		return ctrl.Result{}, err
	}
	website.Status.ReadyImage = website.Spec.Image
	return ctrl.Result{}, r.Status().Update(ctx, website)
}

// configure sets the fields that the operator owns, and keeps the API server's defaults.
func configure(deployment *appsv1.Deployment, website *Website) {
	labels := map[string]string{"example.com/website": website.Name}
	deployment.Spec.Replicas = new(website.Spec.Replicas)
	deployment.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
	template := &deployment.Spec.Template
	template.Labels = labels
	if len(template.Spec.Containers) == 0 {
		template.Spec.Containers = []corev1.Container{{Name: "web"}}
	}
	template.Spec.Containers[0].Image = website.Spec.Image
}

func isRolledOut(deployment *appsv1.Deployment) bool {
	replicas := *deployment.Spec.Replicas
	status := deployment.Status
	return status.ObservedGeneration == deployment.Generation &&
		status.Replicas == replicas &&
		status.UpdatedReplicas == replicas &&
		status.AvailableReplicas == replicas
}
