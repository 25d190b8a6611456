# The provisioner "steersman": checks each machine's internet access. With the last machine, it installs the cluster on all
# machines, from the machine Lab::BUILDER.
#
# It uses nothing but Vagrant's SSH connection. Shared folders would need guest additions, rsync or NFS on the workstation.
require "json"
require "set"
require "shellwords"
require "tmpdir"
require_relative "error"
require_relative "lab"
require_relative "progress"
require_relative "sources"

module Steersman
  class Provisioner < Vagrant.plugin("2", :provisioner)
    RETRY = "Fix the cause, then run `vagrant up --provision`.".freeze
    PROVISIONED = Set.new # by this command. With libvirt, `vagrant up --provision` asks twice for a running machine.

    def provision
      return unless PROVISIONED.add?(@machine.name)
      Progress.start(@machine.env.ui)
      problem = internet_problem(@machine)
      @machine.ui.warn("Warning: #{problem}\n#{internet_advice}") if problem # a machine may already have all that it needs
      install_cluster if @config.installs_cluster
    end

    private

    def lab = @config.lab
    def shell = @builder.communicate

    def install_cluster
      machines = all_machines
      missing = machines.reject { |_name, machine| machine.id }.keys
      if missing.any? # not an error, after which libvirt would delete the new machine
        @machine.ui.warn("The cluster is installed when all machines exist. Run `vagrant up` to create #{missing.join(", ")}.")
        return
      end
      machines.each_value { |machine| machine.action(:up, provision_enabled: false) unless machine.state.id == :running }
      @builder = machines.fetch(Lab::BUILDER)
      machines.each { |name, machine| add_ipv6_address(machine, lab.machines.fetch(name)) } if lab.ipv6_only?
      machines.each_value { |machine| run_script(machine, "poll-time-often") if machine.provider_name == :virtualbox }
      lab.controls.each_key { |name| run_script(machines.fetch(name), "mark-lab") }
      build_release
      authorize_builder(machines.values)
      configure_builder
      run_playbook
      @machine.env.ui.success("\n#{instructions(machines)}") if File.exist?(lab.credentials.path("kubeconfig"))
    end

    def internet_problem(machine)
      reason = run_script(machine, "check-internet").strip
      "#{machine.name} has no internet access, which it needs for packages and images: #{reason}" unless reason.empty?
    end

    def internet_advice
      conflicts = @machine.provider_name == :libvirt ? [@config.conflicts.firewall].compact : []
      [
        "Check the workstation's connection, VPN, proxy and firewall.",
        *conflicts,
        "See \"Problems\" in docs/operating/vagrant.md, which also describes a box that needs no internet.",
      ].join("\n")
    end

    # Raise an error that names those of the machines that have no internet access, if there are any.
    def require_internet(machines, failure)
      problems = machines.filter_map { |machine| internet_problem(machine) }
      raise Error, [failure, *problems, internet_advice, RETRY].join("\n") if problems.any?
    end

    def all_machines
      providers = @machine.env.active_machines.to_h
      lab.machines.keys.to_h do |name|
        [name, @machine.env.machine(name.to_sym, providers.fetch(name.to_sym, @machine.provider_name))]
      end
    end

    def add_ipv6_address(machine, address) = run_script(machine, "add-address", address, lab.ipv6_address(address))

    # Returns the script's standard output.
    def run_script(machine, name, *arguments)
      output = +""
      command = ["sh", "-c", Sources.read(File.join(__dir__, name)), name, *arguments].shelljoin
      machine.communicate.sudo(command) { |type, data| output << data if type == :stdout }
      output
    end

    def build_release
      require_internet([@builder], "Cannot build Steersman.") unless shell.test("command -v ansible-playbook")
      @builder.ui.output("Copying the checkout, and building Steersman if it changed")
      Dir.mktmpdir do |temporary|
        archive = File.join(temporary, "sources.tar.gz")
        Sources.pack(archive, more: [lab.playbook.split("/").first])
        shell.upload(archive, "sources.tar.gz")
      end
      stream("Building Steersman",
             "rm -rf unpacked && mkdir unpacked && tar -xmzf sources.tar.gz -C unpacked && unpacked/scripts/vagrant/build")
    end

    # The builder gets an SSH key of its own. Vagrant's keys stay on the workstation.
    def authorize_builder(machines)
      shell.execute("test -e .ssh/steersman.pub || ssh-keygen -q -t ed25519 -N '' -C steersman-builder -f .ssh/steersman")
      output = +""
      shell.execute("cat .ssh/steersman.pub") { |type, data| output << data if type == :stdout }
      key = output[/ssh-ed25519 .*/].strip.shellescape
      machines.each do |machine|
        machine.communicate.execute("grep -qxF #{key} .ssh/authorized_keys || printf '\\n%s\\n' #{key} >>.ssh/authorized_keys")
      end
    end

    # Login shells, such as that of `vagrant ssh`, get `steer` and the inventory.
    def configure_builder
      inventory = JSON.pretty_generate(lab.inventory(@builder.ssh_info[:username]))
      write_private("inventory.json", "#{inventory}\n")
      alertmanager_config = lab.alertmanager_config
      write_private(Lab::ALERTMANAGER_CONFIG, alertmanager_config) if alertmanager_config
      profile = <<~PROFILE
        if [ -d "$HOME/steersman" ]; then
          export PATH="$PATH:$HOME/steersman/.venv/bin" ANSIBLE_INVENTORY="$HOME/inventory.json"
          export STEERSMAN_CONFIG="$HOME/#{lab.credentials.remote}/config.yaml"
          export KUBECONFIG="$HOME/#{lab.credentials.remote}/kubeconfig"
        fi
      PROFILE
      shell.sudo("printf %s #{profile.shellescape} >/etc/profile.d/steersman.sh")
    end

    # The text can contain credentials. Vagrant's own error would quote the command.
    def write_private(name, text)
      command = "rm -f #{name} && (umask 077 && printf %s #{[text].pack("m0").shellescape} | base64 -d >#{name})"
      raise Error, "Cannot write #{name} on #{Lab::BUILDER}. #{RETRY}" unless shell.execute(command, error_check: false) == 0
    end

    def run_playbook
      lab.credentials.restore(shell)
      @builder.ui.output("Running #{lab.playbook}")
      begin
        stream(lab.playbook, "cd steersman/ansible && ansible-playbook -i ~/inventory.json ../#{lab.playbook.shellescape}")
      ensure
        lab.credentials.fetch(shell) # also after a failure, because hosts may already belong to this CA
      end
    end

    # Run a command on the builder and show its output. A command of an interrupted run may still be going, hence the lock.
    # SSH passes on the workstation's locale, which the machine may lack, and Ansible then refuses to start.
    def stream(title, command)
      pending = "".b
      locked = "LC_ALL=C.UTF-8 PYTHONUNBUFFERED=1 flock --close .steersman.lock bash -c #{command.shellescape} </dev/null 2>&1"
      status = shell.execute(locked, error_check: false) do |_type, data|
        *lines, pending = (pending + data.b).split("\n", -1)
        pending ||= "".b
        lines.each { |line| show(line) }
      end
      show(pending) unless pending.empty?
      return if status == 0
      failure = "#{title} failed on #{Lab::BUILDER}: see the output above."
      require_internet(all_machines.values.select { |machine| machine.communicate.ready? }, failure)
      raise Error, "#{failure} #{RETRY}"
    end

    def show(line)
      @machine.env.ui.info(line.dup.force_encoding("UTF-8").scrub.gsub(/\e\[[\d;]*m/, ""))
    end

    def instructions(machines)
      <<~TEXT
        The cluster #{lab["cluster"]} is ready. To use it from this workstation:

          #{assignment("KUBECONFIG", "kubeconfig")}
          #{assignment("STEERSMAN_CONFIG", "config.yaml")}
          kubectl get nodes

        Without kubectl or steer on this workstation:

          vagrant ssh #{Lab::BUILDER} -c "steer get nodes"

        #{monitoring_status(machines.fetch(Lab::MONITORING_HOST))}
        To delete the cluster: vagrant destroy -f
      TEXT
    end

    # For PowerShell on Windows, unless Vagrant runs in Git Bash or Cygwin.
    def assignment(variable, file)
      path = lab.credentials.path(file)
      return "$env:#{variable} = '#{path.gsub("'", "''")}'" if Vagrant::Util::Platform.windows? && !ENV.key?("SHELL")
      "export #{variable}=#{path.shellescape}"
    end

    def monitoring_status(host)
      unless lab["monitoring"]
        return "To add Prometheus and Grafana, put `monitoring: true` in lab.yaml and run `vagrant provision`."
      end
      unless host.communicate.test("systemctl is-active --quiet grafana-server")
        return "Grafana is not running on #{host.name}. The task \"Report that Grafana is not available\" above gives the reason."
      end
      password = lab.credentials.path("monitoring/grafana-password")
      login = File.exist?(password) ? " (user admin, initial password #{File.read(password).split.first})" : ""
      "Grafana: http://#{lab.machines.fetch(Lab::MONITORING_HOST)}:3000#{login}"
    end
  end

  class ProvisionerConfig < Vagrant.plugin("2", :config)
    attr_accessor :lab, :conflicts, :installs_cluster
  end

  class Plugin < Vagrant.plugin("2")
    name "steersman"
    config(:steersman, :provisioner) { ProvisionerConfig }
    provisioner(:steersman) { Provisioner }
  end
end
