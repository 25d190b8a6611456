# A cluster of virtual machines. `vagrant up` creates control hosts and nodes, installs Steersman and prints how to use the
# cluster. The workstation needs only Vagrant and a provider: the release is built, and Ansible runs, in the machine control-1.
# See docs/operating/vagrant.md. The code that this file uses is in scripts/vagrant.
#
# Change SETTINGS in lab.yaml beside this file (`nodes: 4`), or with environment variables (STEERSMAN_NODES=4), which take
# precedence. `steer cluster create --provider vagrant` loads this file with a separate lab.yaml for each cluster.
#
# `qemu` is about ten times slower than `kvm`. Another `box` needs Debian 12 or 13. Set `ip_family: ipv6` before the
# first start, with a box that uses systemd-networkd. Pods then have no internet access, and you reach Services with
# `steer port-forward`.
%w[lab workstation cloud_box conflicts progress provisioner].each do |name|
  require File.expand_path("scripts/vagrant/#{name}", __dir__)
end

SETTINGS = {
  "control" => 3,                # members of the control plane: 1, 3 or 5
  "nodes" => 2,
  "provider" => "",              # libvirt or virtualbox; empty: the one that is installed
  # Control hosts from .11, nodes from .101. This default is for existing clusters: new ones use 192.168.63.0/24.
  "network" => "192.168.56.0/24",
  "control_memory" => 1024,      # MiB
  "node_memory" => 1536,
  "control_cpus" => 1,
  "node_cpus" => 2,
  "box" => "",                   # empty: the box of scripts/build-box if it exists, or else one made from Debian's cloud image
  # Has that image and its SHA512SUMS. This default is for Debian 12 clusters: new ones use Debian 13's directory beside it.
  "image_directory" => "https://cloud.debian.org/images/cloud/bookworm/latest",
  "cluster" => "vagrant",        # the name of its directory in ~/.steersman/clusters
  "accelerator" => "",           # libvirt only: kvm or qemu (emulation); empty: kvm if the workstation has it
  "playbook" => "ansible/site.yml", # empty: machines without a cluster
  "registry_mirrors" => "",      # comma-separated, such as "docker.io=http://192.168.63.1:5000"
  "ip_family" => "ipv4",         # dual: pods and Services also get IPv6; ipv6: the cluster uses only IPv6
  "disable" => "",               # "traefik,servicelb": a new cluster leaves Ingresses and LoadBalancers to your own add-ons
  "monitoring" => false,         # Prometheus and Grafana on node-1
  # With monitoring: as the options of `steer monitoring install`. Empty keeps the current value, and "none" removes it.
  "monitoring_notify" => [],     # URLs of webhooks, Slack channels or mail servers
  "monitoring_alertmanager_config" => "", # a file, relative to lab.yaml
  "monitoring_heartbeat_url" => "",
  "ansible_variables" => {},     # further variables for the inventory
}.freeze

lab = Steersman::Lab.new(SETTINGS, ENV.fetch("STEERSMAN_LAB", File.join(__dir__, "lab.yaml")))
workstation = Steersman::Workstation.new
conflicts = Steersman::Conflicts.new(lab, workstation)
arm = workstation.architecture == "arm64"
accelerator = lab["accelerator"].empty? ? (workstation.kvm? ? "kvm" : "qemu") : lab["accelerator"]
offline_boxes = lab.debian_releases.to_h { |release| [release, File.join(__dir__, "build", "steersman-debian#{release}.box")] }
offline_release, offline_box = offline_boxes.find { |_release, file| File.exist?(file) }

# Vagrant itself prefers --provider, and the provider of machines that exist.
if ENV["VAGRANT_DEFAULT_PROVIDER"].to_s.empty?
  provider = lab["provider"].empty? ? workstation.provider : lab["provider"]
  # Other commands must work without a provider, above all `vagrant plugin install`.
  if provider.nil? && ARGV.include?("up") && ARGV.grep(/\A--provider\b/).empty?
    raise Steersman::Error, workstation.missing_provider_advice
  end
  ENV["VAGRANT_DEFAULT_PROVIDER"] = provider
end
ENV["VAGRANT_NO_PARALLEL"] = "yes" # the last machine's provisioner needs all the others

Vagrant.configure("2") do |config|
  image_directory, releases = lab.image_source
  cloud_box = Steersman::CloudBox.new(image_directory, workstation.architecture, releases)
  config.vm.box = lab["box"].empty? ? cloud_box.name : lab["box"]
  config.vm.box_check_update = false
  config.vm.synced_folder ".", "/vagrant", disabled: true
  config.vm.boot_timeout = 600 # seconds

  config.vm.provider :libvirt do |libvirt, override|
    libvirt.qemu_use_session = false # Fedora's default, a user session, cannot create a private network
    libvirt.driver = accelerator
    libvirt.cpu_mode = accelerator == "qemu" ? "maximum" : "host-passthrough"
    libvirt.default_prefix = "steersman-#{lab["cluster"]}-"
    libvirt.graphics_type = "none"
    libvirt.video_type = "none"
    if arm # the plugin's defaults describe a PC
      libvirt.machine_arch = "aarch64"
      libvirt.machine_type = "virt"
      libvirt.features = ["acpi"]
      libvirt.inputs = []
      libvirt.loader = workstation.arm_firmware
    else
      # Debian 13's GRUB hangs or restarts without a video card. The plugin adds one only with an open VNC or SPICE port.
      %w[-device VGA,addr=0x10].each { |argument| libvirt.qemuargs value: argument }
    end
    if accelerator == "qemu" # an emulated machine is slow to answer, above all while its network restarts
      override.vm.boot_timeout = 1800
      override.ssh.connect_timeout = 120
    end
    if lab["box"].empty? && !arm && offline_box
      override.vm.box = "steersman/debian#{offline_release}"
      override.vm.box_url = offline_box
      override.ssh.insert_key = false
    end
  end

  config.vm.provider :virtualbox do |virtualbox|
    virtualbox.linked_clone = true
    virtualbox.check_guest_additions = false
    # Debian's cloud image panics at its first boot if it has no serial port.
    virtualbox.customize ["modifyvm", :id, "--uart1", "0x3F8", "4", "--uartmode1", "file", File::NULL] unless arm
    # For a `box` with the Guest Additions: step the clock after a suspension. scripts/vagrant/poll-time-often covers the others.
    virtualbox.customize ["guestproperty", "set", :id, "/VirtualBox/GuestAdd/VBoxService/--timesync-set-threshold", 1000]
  end

  config.trigger.before :up do |trigger|
    trigger.name = "Check the workstation and the box"
    trigger.ruby do |environment, machine|
      Steersman::Progress.start(environment.ui)
      conflicts.report(machine)
      cloud_box.provide(machine)
      lab.record_network
    end
  end
  config.trigger.after :destroy do |trigger|
    trigger.name = "Delete the credentials with the last machine"
    trigger.ruby { |environment, _machine| lab.credentials.delete if Steersman::Lab.created(environment.local_data_path).empty? }
  end

  provisioning_machine = lab.provisioning_machine
  lab.machines.each do |name, address|
    role = lab.controls.key?(name) ? "control" : "node"
    config.vm.define name, primary: name == Steersman::Lab::BUILDER do |machine|
      machine.vm.hostname = name
      # The cluster uses this address, never the one behind the provider's NAT, which all machines may share.
      machine.vm.network :private_network, ip: address, netmask: lab.netmask,
        libvirt__forward_mode: "none", libvirt__dhcp_enabled: false
      machine.vm.provider :libvirt do |libvirt|
        libvirt.memory = lab["#{role}_memory"]
        libvirt.cpus = lab["#{role}_cpus"]
        libvirt.nvram = "/var/lib/libvirt/qemu/nvram/steersman-#{lab["cluster"]}-#{name}.fd" if arm
      end
      machine.vm.provider :virtualbox do |virtualbox|
        virtualbox.name = "steersman-#{lab["cluster"]}-#{name}"
        virtualbox.memory = lab["#{role}_memory"]
        virtualbox.cpus = lab["#{role}_cpus"]
      end
      if lab.playbook
        machine.vm.provision :steersman, lab: lab, conflicts: conflicts, installs_cluster: name == provisioning_machine
      end
    end
  end
end
