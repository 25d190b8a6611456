# A GitHub Actions workflow for your own project. STEERSMAN stands for your wheel or Git URL.
on: [push]
jobs:
  test:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: {python-version: "3.15"}
      - run: pip install STEERSMAN pytest .
      - name: Test on simulated nodes
        run: pytest
      - name: Start a lab, and load the image
        run: |
          sudo apt-get install -y busybox-static nftables slirp4netns
          steer lab up --name ci --control 1 --nodes 1
          docker build -t shop:test .
          docker save shop:test | steer image load
      - name: Test on real pods
        run: pytest --steersman-lab=ci -m steersman_real_pods
